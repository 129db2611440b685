# Alerts for operators. List this file under rule_files in Prometheus; `promtool check rules` checks it.
groups:
  - name: facechain
    rules:
      - alert: FacechainDown
        expr: up{job="facechain"} == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not answer"
          action: "run facechain doctor on its machine"
      - alert: FacechainStoreFailing
        expr: facechain_store_failing == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot write to its store: the disk is full or faulty"
          action: "free some disk space; the node recovers by itself"
      - alert: FacechainUploadsNearlyFull
        expr: facechain_uploads_nearly_full == 1
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has used 80% of its space for uploaded images"
          action: "facechain doctor says whether to raise uploaded_images_mib or to free disk space"
      - alert: FacechainImageStoreDown
        expr: facechain_uploads_available == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot use its S3-compatible image store"
          action: "node.log has the error; the node recovers by itself"
      - alert: FacechainImageStoreRefusesReads
        expr: facechain_bucket_refuses_reads == 1
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "the bucket of {{ $labels.instance }} sends no files, so its images cannot be served"
          action: "node.log has the error; allow the node to read objects"
      - alert: FacechainErasuresOutstanding
        expr: facechain_bucket_deletions_failed > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "the bucket of {{ $labels.instance }} has not deleted {{ $value }} erased files"
          action: "facechain doctor says what to do"
      - alert: FacechainErasedVersionsRemain
        expr: facechain_bucket_old_versions > 0
        for: 3d
        labels: {severity: warning}
        annotations:
          summary: "the bucket of {{ $labels.instance }} keeps old versions of erased files"
          action: "add the lifecycle rule from 'Keep uploads in S3' in docs/operations.md"
      - alert: FacechainUploadsDamaged
        expr: facechain_objects_damaged > 0 or facechain_objects_lost > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has damaged or lost uploads, and no peer has a good copy"
          action: "while the node is running, it requests the files from its peers; if no peer has the files, stop the node, run `facechain db restore BACKUP --uploads-only`, and start it again; if no backup has them, `facechain doctor` explains how to upload a copy again"
      - alert: FacechainFinalBlocksLost
        expr: facechain_final_blocks_lost == 1
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "the store of {{ $labels.instance }} has lost final blocks, and no peer has brought them back"
          action: "facechain doctor says what to do"
      - alert: FacechainDataSetsIncomplete
        expr: facechain_data_sets_incomplete > 0
        for: 24h
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} lacks files of data sets that it should keep"
          action: "facechain doctor names the sets, and says what to do"
      - alert: FacechainUpgradeNeeded
        expr: facechain_upgrade_unknown == 1
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} does not support the scheduled protocol version, and will stop"
          action: "install a newer release"
      - alert: FacechainDeepReorganisation
        expr: increase(facechain_deep_reorganisations_total[15m]) > 0 or increase(facechain_refused_forks_total[15m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} saw a heavier chain that forks from its own far below the tip"
          action: "see 'A deep reorganisation' and 'A refused fork' in docs/troubleshooting.md"
      - alert: FacechainClockWrong
        expr: facechain_clock_wrong == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "the clock of {{ $labels.instance }}, or that of a producer, seems wrong"
          action: "facechain node status shows which clock is wrong"
      - alert: FacechainNoPeers
        expr: facechain_peers == 0 unless facechain_single_server == 1
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has no peers"
          action: "add one with: facechain peers add HOST:PORT"
      - alert: FacechainBehind
        expr: facechain_sync_behind_by > 10
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is {{ $value }} blocks behind"
          action: "check with facechain peers list that a connected peer has the missing blocks"
      - alert: FacechainNoBlocks
        expr: time() - facechain_tip_time_seconds > 3600
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has had no block for an hour"
          action: "check that the node has peers, then ask the producers whether they are mining"
      - alert: FacechainCheckpointsStopped
        expr: facechain_registration_overdue == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "a registration on {{ $labels.instance }} has waited too long for a checkpoint, so its proofs cannot be verified on other machines"
          action: "facechain doctor gives the cause"
      - alert: FacechainEquivocation
        expr: increase(facechain_equivocations_total[1h]) > 0
        labels: {severity: warning}
        annotations:
          summary: "a key signed two conflicting blocks or statements"
          action: "see the evidence with: facechain peers equivocations"
      - alert: FacechainCertificateExpiring
        expr: facechain_marking_certificate_expiry_seconds - time() < 30 * 86400
        labels: {severity: warning}
        annotations:
          summary: "the certificate with which {{ $labels.instance }} signs marked images expires within 30 days, or has expired"
          action: "replace its files with renewed ones; the node needs no restart"
      - alert: FacechainDetectorCertificateExpiring
        expr: facechain_detector_certificate_expiry_seconds - time() < 30 * 86400
        labels: {severity: warning}
        annotations:
          summary: "the certificate with which {{ $labels.instance }} signs detection results expires within 30 days, or has expired"
          action: "replace its files with renewed ones; the node needs no restart"
      - alert: FacechainMarkingFails
        expr: increase(facechain_marking_failures_total{reason=~"backlog-full|certificate-expired|marking-unavailable|signing-failed|store-unavailable|time-stamp-unavailable|unauthorized-author"}[10m]) > 0
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} cannot mark images: {{ $labels.reason }}"
          action: "docs/routes.md explains that error code, and node.log has the cause"
      - alert: FacechainMarkingBusy
        expr: increase(facechain_marking_failures_total{reason="busy"}[10m]) > 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} gets more images than it can mark"
          action: "mark in your own processes with the Python client; see docs/marks.md"
      - alert: FacechainMarkingBacklogOld
        expr: facechain_marking_backlog_age_seconds > 3600
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "an image that {{ $labels.instance }} marked has waited over an hour for its registration to be confirmed"
          action: "facechain outbox list shows what waits, and node.log says why"
