"""Drawn people whom `photographs.DETECTOR` finds, and tiny recognisers in ONNX files that tell them apart."""

import cv2
import numpy as np
from onnx import TensorProto, helper, numpy_helper
from PIL import Image

from support.photographs import HAIR, SKIN

PEOPLE = 180
"""People 0 to 179 are real. The first 30 have two photographs. The last two look alike, and so set the threshold."""


def photograph(person, shot=0, *, side=64):
    """A person is a pattern in the face's green and blue. Each shot has another background, place and noise."""
    pattern = np.random.default_rng(person).uniform(0, 120, (10, 4, 2))
    if person == PEOPLE - 1:
        pattern = 0.6 * np.random.default_rng(PEOPLE - 2).uniform(0, 120, (10, 4, 2)) + 0.4 * pattern
    rng = np.random.default_rng([person, shot, 1])
    image = cv2.resize(rng.uniform(85, 170, (6, 6, 3)), (side, side)).astype(np.uint8)
    face = np.full((40, 30, 3), SKIN, np.uint8)
    colours = cv2.resize(np.hstack([pattern, pattern[:, ::-1]]), (30, 40)) + rng.normal(0, 3, (40, 30, 2))
    face[..., 1:] = colours.clip(0, 130)
    face[:8] = HAIR
    top, left = rng.integers(2, (side - 42, side - 32))
    image[top : top + 40, left : left + 30] = face
    return image


def faceless(seed):
    return cv2.resize(np.random.default_rng(seed).uniform(85, 170, (6, 6, 3)), (64, 64)).astype(np.uint8)


def write_images(folder, images):
    for name, image in images.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        Image.fromarray(image).save(folder / name)
    return folder


def write_real_people(folder):
    shots = [(person, shot) for person in range(PEOPLE) for shot in range(2 if person < 30 else 1)]
    images = {f"p{person}/{shot}.png": photograph(person, shot) for person, shot in shots}
    write_images(folder, images | {"p0/wall.png": faceless(0)})
    rows = (f"{name},{name.partition('/')[0]}\n" for name in [*images, "p0/wall.png"])
    (folder / "labels.csv").write_text("file,identity\n" + "".join(rows))
    return folder


def write_recognizer(
    path,
    *,
    shape=("N", 3, 112, 112),
    channels=(1, 3),
    rows=(44, 100),
    gain=1.0,
    floor=-1.0,
    ceiling=1.0,
    flat=True,
):
    """Write a network that returns the means of some channels in cells of 8x8 pixels, by default 42 of the face.

    Values below `floor` and above `ceiling` are lost.
    """
    has_planes = shape[1] == 3
    left = (shape[3] if has_planes and isinstance(shape[3], int) else 112) // 2 - 24
    constants = {
        "starts": np.array([channels[0], rows[0], left]),
        "ends": np.array([channels[1], rows[1], left + 48]),
        "axes": np.array([1, 2, 3]),
        "floor": np.float32(floor),
        "ceiling": np.float32(ceiling),
        "gain": np.float32(gain),
    }
    nodes = [
        helper.make_node(
            "Transpose", ["face"], ["planes"], perm=[0, 1, 2, 3] if has_planes else [0, 3, 1, 2]
        ),
        helper.make_node("Slice", ["planes", "starts", "ends", "axes"], ["inner"]),
        helper.make_node("Clip", ["inner", "floor", "ceiling"], ["floored"]),
        helper.make_node("AveragePool", ["floored"], ["cells"], kernel_shape=[8, 8], strides=[8, 8]),
        helper.make_node("ReduceMean", ["cells"], ["mean"]),
        helper.make_node("Sub", ["cells", "mean"], ["centred"]),
        helper.make_node("Mul", ["centred", "gain"], ["scaled"]),
        helper.make_node("Flatten" if flat else "Identity", ["scaled"], ["vector"]),
    ]
    graph = helper.make_graph(
        nodes,
        "recognizer",
        [helper.make_tensor_value_info("face", TensorProto.FLOAT, shape)],
        [helper.make_tensor_value_info("vector", TensorProto.FLOAT, None)],
        [numpy_helper.from_array(np.asarray(value), name) for name, value in constants.items()],
    )
    model = helper.make_model(graph, ir_version=8, opset_imports=[helper.make_opsetid("", 17)])
    path.write_bytes(model.SerializeToString())
    return path
