# Three validators that join an existing network.
# Push the image to your registry, and enter its name and your network's peers below. Then run:
#   kubectl create configmap facechain-genesis --from-file=genesis.json
#   kubectl create secret generic facechain-api-token --from-literal=api-token="$(openssl rand -hex 32)"
#   kubectl apply -f docker/kubernetes/validators.yaml
#
# Use a storage class with block volumes, not NFS. Mount secrets with mode 0440, since the node refuses 0644.
# To be reached from outside the cluster, a pod needs its own service, and that address in FACECHAIN_NODE_ADVERTISE.
# Behind an ingress, set FACECHAIN_NODE_PUBLIC_URL to its address, so that the links to batches lead there.
# To mine, copy the StatefulSet under another name with one replica, because two nodes must not share a key.
# Mount the key and its passphrase from a secret, and set FACECHAIN_NODE_MINE, FACECHAIN_NODE_MINING_KEY and
# FACECHAIN_PASSPHRASE_FILE.
#
# These manifests are checked against the Kubernetes schema, but have not been run on a cluster.

# Gives each pod a name in DNS, also while it starts.
apiVersion: v1
kind: Service
metadata:
  name: facechain-peers
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector:
    app.kubernetes.io/name: facechain
  ports:
    - name: peers
      port: 7440
---
apiVersion: v1
kind: Service
metadata:
  name: facechain-api
spec:
  sessionAffinity: ClientIP # a client uploads its images to the node that took its statement
  selector:
    app.kubernetes.io/name: facechain
    app.kubernetes.io/component: validator
  ports:
    - name: api
      port: 7441
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: facechain-validator
spec:
  serviceName: facechain-peers
  replicas: 3
  podManagementPolicy: Parallel
  selector:
    matchLabels: &labels
      app.kubernetes.io/name: facechain
      app.kubernetes.io/component: validator
  template:
    metadata:
      labels: *labels
    spec:
      enableServiceLinks: false # their variables would start with FACECHAIN_, like the node's settings
      automountServiceAccountToken: false
      terminationGracePeriodSeconds: 60
      securityContext:
        runAsNonRoot: true
        runAsUser: 10001
        runAsGroup: 10001
        fsGroup: 10001
        fsGroupChangePolicy: OnRootMismatch
        seccompProfile: {type: RuntimeDefault}
      containers:
        - name: node
          image: facechain:validator # replace with the name in your registry
          env:
            - name: POD_NAME
              valueFrom: {fieldRef: {fieldPath: metadata.name}}
            - name: FACECHAIN_NODE_ADVERTISE
              value: $(POD_NAME).facechain-peers:7440
            - name: FACECHAIN_NODE_PEERS # add the nodes of other organisations
              value: facechain-validator-0.facechain-peers:7440,facechain-validator-1.facechain-peers:7440
            - name: FACECHAIN_NODE_GENESIS
              value: /etc/facechain/genesis.json
            - name: FACECHAIN_NODE_API_TOKEN_FILE
              value: /run/secrets/facechain/api-token
          ports:
            - {name: peers, containerPort: 7440}
            - {name: api, containerPort: 7441}
          # No liveness probe: a restart cures neither a full disk nor a wrong clock, and a long start must not be cut short.
          readinessProbe:
            httpGet: {path: /healthz, port: api}
            timeoutSeconds: 5
          resources:
            requests: {cpu: 500m, memory: 1Gi}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /data}
            - {name: tmp, mountPath: /tmp}
            - {name: genesis, mountPath: /etc/facechain, readOnly: true}
            - {name: secrets, mountPath: /run/secrets/facechain, readOnly: true}
      volumes:
        - name: tmp
          emptyDir: {}
        - name: genesis
          configMap: {name: facechain-genesis}
        - name: secrets
          secret: {secretName: facechain-api-token, defaultMode: 288} # 0440
  volumeClaimTemplates:
    - metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce] # a block volume: the store does not work on a network share
        resources:
          requests: {storage: 50Gi}
