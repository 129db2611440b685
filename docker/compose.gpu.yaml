# Generates the faces of compose.yaml on an NVIDIA GPU. The host needs the driver and the NVIDIA Container Toolkit.
#   docker compose -f docker/compose.yaml -f docker/compose.gpu.yaml up --build --wait
# This has not been tried with a real GPU (docs/clusters.md).

services:
  faces:
    image: facechain:producer
    build:
      context: ..
      dockerfile: docker/Dockerfile
      target: producer
      args: [FACECHAIN_BUILD_VERSION]
    environment:
      FACECHAIN_PRODUCE_DEVICE: cuda # fails with the reason, where `auto` would go on with the CPU
    deploy:
      resources:
        reservations:
          devices:
            - driver: nvidia
              count: 1
              capabilities: [gpu]
