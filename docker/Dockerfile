# Three images from one file, built from the root of the repository:
#   docker build -f docker/Dockerfile --target validator -t facechain:validator .
#   docker build -f docker/Dockerfile --target generator -t facechain:generator .
#   docker build -f docker/Dockerfile --target producer  -t facechain:producer  .
# The generator adds what `facechain produce` needs for portraits. Only the producer includes torch.
# With one volume, the generator is a whole single server (docs/single-server.md).
# PIP_ARGS may name another index, for example one with a CPU-only torch.
# The image's version names the commit, followed by `.unchecked`. To set it exactly, pass what `facechain --version`
# prints as FACECHAIN_BUILD_VERSION. PYTHON_IMAGE needs Python 3.14, and apt-get for the producer.

ARG PYTHON_IMAGE=python:3.14-slim-trixie

FROM ${PYTHON_IMAGE} AS build
ENV PIP_NO_CACHE_DIR=1 PIP_DISABLE_PIP_VERSION_CHECK=1 PYTHONDONTWRITEBYTECODE=1
ARG PIP_ARGS=""
WORKDIR /src
RUN python3 -m venv /opt/build && python3 -m venv /opt/facechain
# Dockerfile.dockerignore lets in only the sources, and the files of git that name the commit.
COPY . .
ARG FACECHAIN_BUILD_VERSION=""
# hadolint ignore=SC2086 # PIP_ARGS contains several words on purpose
RUN /opt/build/bin/pip wheel ${PIP_ARGS} --no-deps --wheel-dir /wheels .

FROM build AS build-validator
# hadolint ignore=SC2086
RUN wheel="$(ls /wheels/*.whl)" && /opt/facechain/bin/pip install ${PIP_ARGS} "${wheel}[c2pa,s3]"

FROM build-validator AS build-generator
# hadolint ignore=SC2086
RUN wheel="$(ls /wheels/*.whl)" && /opt/facechain/bin/pip install ${PIP_ARGS} "${wheel}[generate]"

FROM build-generator AS build-producer
# ONNX Runtime's packages share their files, so the CPU's is removed first. Naming torch keeps pip to CUDA libraries
# that suit both. For an image without those libraries, pass ONNX_RUNTIME=onnxruntime.
ARG ONNX_RUNTIME="onnxruntime-gpu[cuda,cudnn]"
# hadolint ignore=SC2086
RUN wheel="$(ls /wheels/*.whl)" && /opt/facechain/bin/pip install ${PIP_ARGS} "${wheel}[producer]" \
 && /opt/facechain/bin/pip uninstall --yes onnxruntime \
 && /opt/facechain/bin/pip install ${PIP_ARGS} torch torchvision "${ONNX_RUNTIME}"

# What all images share: an unprivileged user, one volume, no shell between the init system and the node.
FROM ${PYTHON_IMAGE} AS runtime
RUN groupadd --gid 10001 facechain \
 && useradd --uid 10001 --gid facechain --home-dir /data --no-create-home --shell /usr/sbin/nologin facechain \
 && install --directory --owner=facechain --group=facechain --mode=0700 /data
ENV PATH=/opt/facechain/bin:$PATH \
    PYTHONUNBUFFERED=1 \
    PYTHONDONTWRITEBYTECODE=1 \
    FACECHAIN_DATA_DIR=/data \
    FACECHAIN_NODE_DATA_DIR=/data \
    FACECHAIN_NODE_API=0.0.0.0:7441
WORKDIR /data
VOLUME /data
EXPOSE 7440 7441
STOPSIGNAL SIGTERM
# The empty ProxyHandler keeps the check away from the proxy in http_proxy, which Docker may set in every container.
HEALTHCHECK --interval=10s --timeout=5s --start-period=30s --retries=3 \
  CMD ["python3", "-c", "from urllib.request import ProxyHandler, build_opener; build_opener(ProxyHandler({})).open('http://127.0.0.1:7441/healthz', timeout=4)"]
ENTRYPOINT ["facechain"]
CMD ["node", "start"]

# To reach a GPU, install the NVIDIA Container Toolkit on the host and add --gpus all to docker run (docs/clusters.md).
# Mining on a GPU needs the C compiler, with which Triton builds its launcher.
FROM runtime AS producer
# hadolint ignore=DL3008 # Debian removes superseded versions, so a pinned one would break the build
RUN apt-get update \
 && apt-get install --yes --no-install-recommends gcc libc6-dev \
 && rm -rf /var/lib/apt/lists/*
COPY --from=build-producer /opt/facechain /opt/facechain
USER 10001:10001

FROM runtime AS generator
COPY --from=build-generator /opt/facechain /opt/facechain
USER 10001:10001

# Last, so that a build without --target gives the small image.
FROM runtime AS validator
COPY --from=build-validator /opt/facechain /opt/facechain
USER 10001:10001
