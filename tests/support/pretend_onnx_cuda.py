"""A stand-in for ONNX Runtime's CUDA provider. It needs no PyTorch, unlike `pretend_cuda`."""

import os
from contextlib import contextmanager
from unittest.mock import patch

PROVIDERS = ["CUDAExecutionProvider", "CPUExecutionProvider"]


@contextmanager
def pretend_onnx_cuda(*, on_load=lambda: None, on_run=lambda compute, inputs: compute(inputs)):
    """Give ONNX Runtime a card in a `with` block.

    `on_load` is called when a network is put on the card. `on_run` returns the outputs of each of its calls, and
    may get them from the CPU with `compute(inputs)`.
    """
    os.environ["ORT_DISABLE_TELEMETRY"] = "1"
    import onnxruntime

    on_cpu = onnxruntime.InferenceSession

    class OnCard(on_cpu):
        def get_providers(self):
            return PROVIDERS

        def run(self, names, inputs):
            return on_run(lambda given: on_cpu.run(self, names, given), inputs)

    def open_session(*given, providers, **named):
        if providers == PROVIDERS[1:]:
            return on_cpu(*given, providers=providers, **named)
        on_load()
        return OnCard(*given, providers=PROVIDERS[1:], **named)

    with patch.multiple(
        onnxruntime,
        InferenceSession=open_session,
        get_available_providers=lambda: PROVIDERS,
        preload_dlls=lambda: None,
        create=True,
    ):
        yield
