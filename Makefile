# Each target makes its own virtual environment (.venv) when it is missing or older than pyproject.toml or
# constraints.txt, which says the version of every package in it: a new release of one changes nothing here.
# Needs Python 3.14 or newer and a package index; nothing else. `make` alone lists the targets.
#   PYTHON=…     the interpreter to make .venv with (default: the version in .python-version, or else python3)
#   PIP_ARGS=…   more arguments for pip, for example another index with a smaller build of torch
#   ARGS=…       more arguments for pytest (make test, make test-fast) or the demo (make demo)
#   MARKS=…      a pytest marker expression that narrows make test, such as s3 or 'not browser'
#   WORKERS=…    processes of make test (default: two more than there are cores, at most 8)
#   TIMES=1      make test also prints the processor time of each file, as it does in CI
#   MODULES=…    what make mutate changes (default: the rules, the work, the trees and the fork choice)
#   PACKAGES=…   what make constraints renews, and nothing else (default: everything)
#   SECONDS=…    how long make fuzz fuzzes in all; TARGET=… one decoder only; KEEP=1 replaces the corpus by what was found
#   KILLS=…      how often make check-store, check-service and check-producer kill; FAULTS=… calls of each kind that make check-io lets fail; SEED=…
#   CUTS=…       power cuts of make check-power
#   BENCH=…      the script of tests/bench that make bench runs, such as sync or mark; ARGS=… are its arguments
#   IMAGES=…     faces of make check-marks
#   NODES=…      nodes of make check-net; PERTURBATIONS=… what is done to them
#   ENGINE=…     docker or buildah, for make check-containers (default: Docker if an engine answers)

# Hundreds of processes start here. Each of them would compile all modules again.
export PYTHONDONTWRITEBYTECODE :=

SHELL := bash
.SHELLFLAGS := -eu -o pipefail -c
MAKEFLAGS += --no-print-directory --no-builtin-rules
.DEFAULT_GOAL := help
.PHONY: help demo docs reference images test test-long test-most test-fast test-lowest simulate lint lint-systems constraints bench check-histories check-store check-service check-producer check-gpu check-power check-ray check-false-alarms check-io check-net check-containers check-hostile check-evidence check-marks check-ui coverage mutate fuzz clean

VENV := .venv
BIN := $(VENV)/bin
LOWEST := .venv-lowest
# The schemas of Kubernetes take 100 MB, so they stay out of the environment.
SCHEMAS := build/kubernetes-validate
# ONNX Runtime and Ray have no builds for a newer Python than this.
PYTHON_VERSION := $(shell cat .python-version)
PYTHON ?=
PIP_ARGS ?=
ARGS ?=
MARKS ?=
WORKERS ?= $(shell echo $$(($$(nproc) + 2)))
TIMES ?= $(CI)
listed = $(addprefix tests/,$(shell grep -h '^[a-z]' $(1)))
IGNORED = $(call listed,tests/long_files.txt)
KILLS ?= 200
FAULTS ?= 6
SEED ?= 1
MODULES ?= $(addprefix consensus/,validation.py proof_of_work.py base/merkle.py chain.py)
BENCHES = $(if $(BENCH),printf '%s\n' $(BENCH:%='% $(ARGS)'),grep '^[a-z]' tests/bench/manual.txt)
# A file's tests share their fixtures in one worker. Files run in the order that tests/conftest.py gives them.
BY_FILE := --maxprocesses 8 --dist loadfile --no-loadscope-reorder
README_STORY := tests/functional/manual/test_tutorials.py::test_readme
LEFT_OUT := Left out: training and all else that needs PyTorch, slow unit tests, the other tests with nodes, \
  simulations, attacks, fuzzing, the browser, and the data of earlier releases. make test and make test-long run them.
# Without its dependencies: its opencv-python would overwrite our opencv-python-headless.
install_watermark_peer = $(BIN)/python -c 'import importlib.util as u, sys; sys.exit(not u.find_spec("imwatermark"))' \
  || $(PIP) install --quiet $(PIP_ARGS) --no-deps invisible-watermark==0.2.0 >&2

SYSTEM := $(shell uname -s)
ifneq ($(SYSTEM),Linux)
ifneq ($(filter test test-long test-most test-fast coverage,$(MAKECMDGOALS)),)
$(error the tests need Linux, and this is $(SYSTEM); run them in a container or a virtual machine)
endif
endif

help: ## list the targets
	@sed -n 's/^\([a-z-]*\):.*## /\1\t/p' Makefile | expand -t 16

demo: $(VENV)/.generate ## a network of four nodes, a producer and an audit on this machine
	@$(BIN)/facechain demo $(ARGS)

test: $(VENV)/.dev ## all tests but those of test-long, on all cores; it skips what this machine can't run, and says why
	@$(BIN)/pytest -n $(WORKERS) $(BY_FILE) -m 'not gpu$(if $(MARKS), and ($(MARKS)))' $(if $(TIMES),-p support.processor_times --durations=15 --durations-min=2) $(addprefix --ignore=,$(IGNORED)) $(ARGS)

test-long: ## Ray, the research code and rarely changed tools: the files in tests/long_files.txt
	@$(MAKE) test IGNORED= ARGS='$(call listed,tests/long_files.txt) '"$${ARGS:-}"

test-most: IGNORED += $(call listed,tests/expensive_files.txt)
test-most: test ## nine tests in ten: make test without the files in tests/expensive_files.txt

test-fast: $(VENV)/.test ## the README's story on real nodes, and most unit tests; needs no PyTorch and no root
	@trap 'echo "$(LEFT_OUT)"' EXIT; \
	$(BIN)/pytest -q -n logical $(BY_FILE) -p support.fast_suite -m 'not slow and not gpu' --durations=10 --durations-min=1 \
	  $(README_STORY) tests/unit $(addprefix --ignore=,tests/unit/gan $(IGNORED)) $(ARGS)

docs: $(VENV)/.dev ## build the manual into build/docs; a broken link fails the build
	@$(BIN)/python -m sphinx --quiet --fresh-env --fail-on-warning --conf-dir docs --doctree-dir build/doctrees . build/docs
	@echo 'make docs: open build/docs/index.html' >&2

reference: $(VENV)/.dev ## write the manual's pages on commands, settings, routes and the Python API from the code
	@$(BIN)/python docs/site/reference.py

images: $(VENV)/.dev ## make the README's images again (needs Chromium); ONLY=… some of faces, explorer, anonymized, answer
	@$(BIN)/python docs/site/readme_images.py $(ONLY)

test-lowest: $(BIN)/uv ## a network, an audit, marking, detecting and anonymising with the lowest versions that pyproject.toml allows
	@$(BIN)/uv venv --quiet --clear --no-project --python $(BIN)/python $(LOWEST)
	@$(BIN)/uv pip install --quiet --python $(LOWEST) --resolution lowest-direct '.[c2pa,mining,pretrained]'
	@$(LOWEST)/bin/python tests/lowest/check_lowest.py
	@$(BIN)/uv pip install --quiet --python $(LOWEST) --resolution lowest-direct '.[heic]'
	@$(LOWEST)/bin/python tests/lowest/check_lowest.py heic

simulate: $(VENV)/.dev ## whole nodes through faults and attacks on a virtual clock, SEEDS=200 runs from SEED on
	@PYTHONPATH=tests $(BIN)/python tests/simulation/simulate.py --seeds $(or $(SEEDS),200) --first-seed $(SEED) $(if $(WITNESSED),--witnessed $(WITNESSED))

lint: $(VENV)/.dev ## ruff, mypy --strict, import contracts, Dockerfile; all of them, then fails if one did
	@failed=''; \
	check() { echo "== $$*" >&2; "$(BIN)/$$@" || failed="$$failed $$1"; }; \
	check ruff check .; \
	check ruff format --check .; \
	check mypy; \
	check lint-imports --no-logo; \
	check hadolint docker/Dockerfile; \
	if [ -n "$$failed" ]; then echo "make lint: failed:$$failed" >&2; exit 1; fi; \
	echo 'make lint: clean' >&2

lint-systems: $(VENV)/.dev ## mypy --strict for macOS and for Windows (minutes the first time)
	@for platform in darwin win32; do \
	  $(BIN)/mypy --platform $$platform --cache-dir .mypy_cache/$$platform; \
	done

constraints: $(BIN)/uv ## take the newest releases into constraints.txt; PACKAGES=… those alone. Then run make lint test test-long
	@$(BIN)/uv pip compile --quiet --universal --python-version $(PYTHON_VERSION) --extra producer --extra dev \
	  --no-annotate --custom-compile-command 'make constraints' --output-file constraints.txt \
	  $(if $(PACKAGES),$(addprefix --upgrade-package=,$(PACKAGES)),--upgrade) pyproject.toml

bench: $(VENV)/.dev ## measure what docs/benchmarks.md states; BENCH=NAME runs tests/bench/bench_NAME.py alone
	@export XDG_DATA_HOME=$$(mktemp -d); trap 'rm -rf "$$XDG_DATA_HOME"' EXIT; \
	$(BENCHES) | { failed=''; while read -r name arguments; do \
	  echo "== $$name $$arguments" >&2; \
	  if [ "$$name" = mark ]; then $(install_watermark_peer); fi; \
	  PYTHONPATH=tests $(BIN)/python "tests/bench/bench_$$name.py" $$arguments </dev/null || failed="$$failed $$name"; \
	done; \
	if [ -n "$$failed" ]; then echo "make bench: failed:$$failed" >&2; exit 1; fi; }

check-histories: $(VENV)/.dev ## random histories of authors, operators and returning readers, SEEDS=200 from SEED on; ARGS=--help lists more
	@PYTHONPATH=$(CURDIR)/tests $(BIN)/python tests/histories/check_histories.py --seeds $(or $(SEEDS),200) --first-seed $(SEED) $(ARGS)

check-store: $(VENV)/.dev ## kill a process that writes a store KILLS times and check what is left
	@PYTHONPATH=tests $(BIN)/python tests/fault/check_store.py --kills $(KILLS) --seed $(SEED)

check-service: $(VENV)/.dev ## kill the workers of a generator service and their node KILLS times: each image is registered once
	@PYTHONPATH=tests $(BIN)/python tests/fault/check_service.py --kills $(KILLS) --seed $(SEED)

check-producer: $(VENV)/.dev ## kill a producer that keeps running, and its node, KILLS times: each batch is whole and registered once
	@PYTHONPATH=tests $(BIN)/python tests/fault/check_producer.py --kills $(KILLS) --seed $(SEED)

check-gpu: $(VENV)/.dev ## generate, train, measure and mine on a real GPU; ARGS=… are the arguments of tests/gpu/check_gpu.py
	@PYTHONPATH=tests $(BIN)/python tests/gpu/check_gpu.py $(ARGS)

check-power: $(VENV)/.dev ## CUTS=100 power cuts on ext4 lose nothing that was acknowledged (needs root); ONLY=… scenarios; WITHOUT_SYNC=FILE must fail
	@PYTHONPATH=$(CURDIR)/tests $(BIN)/python tests/fault/check_power.py --cuts $(or $(CUTS),100) --seed $(SEED) $(addprefix --only ,$(ONLY)) $(addprefix --without-sync ,$(WITHOUT_SYNC))

check-ray: $(VENV)/.dev ## stop and continue a producer on two real Ray nodes (needs root)
	@PYTHONPATH=tests $(BIN)/python tests/fault/check_ray.py

check-false-alarms: $(VENV)/.dev ## ROUNDS=1000 audits and pages on a busy test network report no trouble
	@PYTHONPATH=tests $(BIN)/python tests/fault/check_false_alarms.py --rounds $(or $(ROUNDS),1000)

check-io: $(VENV)/.dev ## let system calls on a store fail and flip its bits (needs strace)
	@PYTHONPATH=tests $(BIN)/python tests/fault/check_io.py --per-call $(FAULTS) --seed $(SEED)

check-hostile: $(VENV)/.dev ## a hundred attacks on a real node; WITHOUT_DEFENCE=1 takes each defence out; ONLY=… one attack
	@PYTHONPATH=tests $(BIN)/python tests/hostile/check_hostile.py --seed $(SEED) $(if $(OLD_PEERS),--old-peers) $(if $(WITHOUT_DEFENCE),--without-defence) $(if $(RECORD),--record) $(addprefix --only ,$(ONLY))

check-evidence: $(VENV)/.dev ## change every field of proof files, make up chains, let a node lie: nothing of it may be verified
	@PYTHONPATH=tests $(BIN)/python tests/tampering/check_evidence.py

check-ui: $(VENV)/.dev ## every page of a live explorer in Chromium, at three widths and in both themes; SHOTS=FOLDER keeps pictures
	@PYTHONPATH=tests $(BIN)/python tests/browser/check_ui.py $(if $(SHOTS),--shots $(SHOTS)) $(addprefix --only ,$(ONLY))

check-marks: $(VENV)/.dev ## mark and register IMAGES=100 faces, and get each registration back from copies without marks
	@PYTHONPATH=tests $(BIN)/python tests/marks/check_marks.py --images $(or $(IMAGES),100)

check-net: $(VENV)/.dev ## NODES=8 real nodes on hosts of their own through PERTURBATIONS=30 perturbations (needs root, iproute2, iptables)
	@PYTHONPATH=tests $(BIN)/python tests/netns/check_net.py --nodes $(or $(NODES),8) --perturbations $(or $(PERTURBATIONS),30) --seed $(SEED)

check-containers: $(VENV)/.dev ## build and run the compose network, and prove one of its producer's faces at a validator (needs Docker, or root and buildah)
	@[ -d $(SCHEMAS) ] || $(PIP) install --quiet $(PIP_ARGS) --target $(SCHEMAS) kubernetes-validate==1.37.0 >&2
	@PYTHONPATH=$(CURDIR)/tests:$(CURDIR)/$(SCHEMAS) $(BIN)/python tests/containers/check_containers.py $(addprefix --engine ,$(ENGINE)) --pip-args='$(PIP_ARGS)' $(ARGS)

coverage: $(VENV)/.dev ## branch coverage of consensus/ by its unit tests: 100%, or it fails
	@$(BIN)/pytest -q -n logical --maxprocesses 8 tests/unit/consensus tests/unit/node/chain/test_evicted_headers.py --cov=facechain.consensus --cov-branch --cov-report=term-missing:skip-covered --cov-fail-under=100 --timeout=600 $(ARGS)

mutate: $(VENV)/.dev ## change MODULES in every way mutmut knows, in a copy of the last commit; their tests must notice
	@nice $(BIN)/python tests/mutation/mutate.py $(MODULES)

fuzz: $(VENV)/.dev ## fuzz every decoder for SECONDS=60 in all, or one of them with TARGET=name
	@PYTHONPATH=tests $(BIN)/python -m fuzz.driver --seconds $(or $(SECONDS),60) --seed $(SEED) $(if $(TARGET),--target $(TARGET)) $(if $(KEEP),--keep)

clean: ## remove the virtual environment, builds and caches
	@rm -rf $(VENV) .venv-* build dist .mypy_cache .ruff_cache .pytest_cache .import_linter_cache .hypothesis
	@find . -name __pycache__ -type d -not -path './.git/*' -prune -exec rm -rf {} +

# What pip has to say goes to stderr: the last line of `make demo` on stdout is the demo's.
$(VENV)/bin/python:
	@python='$(PYTHON)'; \
	if [ -z "$$python" ] && python$(PYTHON_VERSION) -c '' >/dev/null 2>&1; then python=python$(PYTHON_VERSION); fi; \
	python="$${python:-python3}"; \
	if ! "$$python" -c 'import sys; sys.exit(sys.version_info < (3, 14))' >/dev/null 2>&1; then \
	  echo "make: expected Python 3.14 or newer, got $$("$$python" --version 2>&1 || true); install it, or name one: make PYTHON=/path/to/python$(PYTHON_VERSION) …" >&2; exit 1; \
	fi; \
	"$$python" -c 'import sys; sys.exit(sys.version_info >= (3, 15))' || echo "make: ONNX Runtime, which the demo and the tests need, may have no build for this Python; if so, run: make clean demo PYTHON=/path/to/python$(PYTHON_VERSION)" >&2; \
	echo "make: creating $(VENV) with $$("$$python" --version)" >&2; \
	"$$python" -m venv $(VENV) >&2 || { rm -rf $(VENV); \
	  echo "make: expected a Python with the venv module; on Debian and Ubuntu: apt-get install python$(PYTHON_VERSION)-venv" >&2; exit 1; }

# In the environment the constraints hold for what builds the package, too. Newer pips ask for the second name.
# Intel Macs have wheels only of older versions than those pinned, so on macOS pip takes the newest wheels.
ifeq ($(SYSTEM),Darwin)
PIP := PIP_PREFER_BINARY=1 $(BIN)/python -m pip
else
PIP := PIP_CONSTRAINT=constraints.txt PIP_BUILD_CONSTRAINT=constraints.txt $(BIN)/python -m pip
endif

# The make of macOS ignores .SHELLFLAGS, so the recipe sets pipefail itself.
# Commands ask git for their version. Until `git status` has refreshed a new clone's index, git reads every file on each call.
define install
	@echo 'make: installing facechain-node[$(1)] into $(VENV); the first time this takes $(if $(findstring producer,$(1)),minutes (torch is large),about a minute)' >&2
	@set -o pipefail; $(PIP) install --progress-bar off --no-compile $(PIP_ARGS) -e '.[$(1)]' \
	  | sed -u -n 's/^Collecting /  resolving /p; s/^Installing collected.*/  unpacking (this is the slow part)/p; s/^Successfully installed.*/  installed/p' >&2
	@git status >/dev/null 2>&1 || true
endef

$(VENV)/.generate: pyproject.toml constraints.txt | $(VENV)/bin/python
	$(call install,generate)
	@touch $@

$(VENV)/.test: pyproject.toml constraints.txt | $(VENV)/bin/python
	$(call install,generate$(comma)test)
	@touch $(VENV)/.generate $@

$(VENV)/.dev: pyproject.toml constraints.txt | $(VENV)/bin/python
	$(call install,producer$(comma)dev)
	@touch $(VENV)/.generate $(VENV)/.test $@

# Alone, so that what cannot be installed any more can be renewed.
$(BIN)/uv: | $(VENV)/bin/python
	@$(PIP) install --quiet $(PIP_ARGS) uv >&2

comma := ,
