"""What running networks with ONNX Runtime leaves behind, and how its errors are reported."""

import os
import subprocess
import sys

import numpy as np
import pytest

from facechain.media.onnx_network import OnnxNetwork

PAINT_AND_FORK = """
import os, signal, sys
import numpy as np
from facechain.media.anonymization import FacePainter
painter, crops = FacePainter(), np.zeros((1, 64, 64, 3), np.uint8)
painter.replace(crops)
if hasattr(os, "fork") and os.fork():
    sys.exit(os.wait()[1] != 0)
getattr(signal, "alarm", int)(120)
painter.replace(crops)
"""


def test_no_identifier_for_telemetry_is_stored_and_a_forked_child_can_paint_and_exit(tmp_path):
    kept = {name: os.environ[name] for name in ("PATH", "PYTHONPATH", "SYSTEMROOT") if name in os.environ}
    homes = dict.fromkeys(("HOME", "XDG_CACHE_HOME", "LOCALAPPDATA"), str(tmp_path))
    subprocess.run([sys.executable, "-c", PAINT_AND_FORK], env=kept | homes, check=True)
    assert list(tmp_path.iterdir()) == []


def test_a_wrong_input_and_a_lack_of_memory_raise_builtin_errors():
    from onnx import TensorProto, helper

    nodes = [
        helper.make_node("Cast", ["size"], ["shape"], to=TensorProto.INT64),
        helper.make_node("ConstantOfShape", ["shape"], ["zeros"]),
    ]
    start = helper.make_tensor_value_info("size", TensorProto.FLOAT, [1])
    end = helper.make_tensor_value_info("zeros", TensorProto.FLOAT, [None])
    graph = helper.make_graph(nodes, "zeros", [start], [end])
    model = helper.make_model(graph, ir_version=7, opset_imports=[helper.make_opsetid("", 13)])
    network = OnnxNetwork(model.SerializeToString())
    with pytest.raises(ValueError, match="size"):
        network(size=np.ones(2))
    with pytest.raises(MemoryError):
        network(size=np.array([2**55]))
    assert network(size=np.array([3])).tolist() == [0, 0, 0]
