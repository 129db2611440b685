import json
import mmap
import os
import pickle
import threading
from importlib.metadata import distributions

import numpy as np
import onnx
import pytest
from onnx import TensorProto, helper, numpy_helper
from onnx.reference import ReferenceEvaluator
from safetensors.numpy import save_file

from facechain.consensus.enums_and_permissions import StageType
from facechain.gan.base.errors import CheckpointError, ConfigError
from facechain.gan.base.provenance_records import make_record, write_stages
from facechain.gan.models.generators import generation, onnx_generator
from facechain.gan.models.generators.generation import Renderer, default_micro_batch
from facechain.gan.models.generators.load_generator import file_digest, open_any_generator
from facechain.gan.models.generators.regenerate_image import OtherModelError, RegisteredImage, regenerate
from facechain.gan.models.latents import latent_batch
from facechain.media.pixels.pixel_hashing import Pixels, pixel_hash
from facechain.media.portraits.options import PortraitOptions
from facechain.system import gpus
from support.commands import failure, output
from support.onnx_generators import write_generator, write_portraits

SEED = bytes(range(32))
NO_WEIGHTS = numpy_helper.from_array(np.zeros((16, 192), np.float32), "weights")


def doubling_functions(model):
    """Add 40 functions, each of which calls the one before it twice."""
    for number in range(40):
        called = {"op_type": f"f{number - 1}", "domain": "own"} if number else {"op_type": "Neg"}
        nodes = [helper.make_node(inputs=[a], outputs=[b], **called) for a, b in ("xy", "yz")]
        model.functions.append(helper.make_function("own", f"f{number}", ["x"], ["z"], nodes, []))


def rendered(path, indices=range(6), **options):
    renderer = Renderer(
        open_any_generator(path)[0], seed=SEED, **{"device": "cpu", "micro_batch": 4, **options}
    )
    return np.stack([pixels for _, pixels in renderer.render(indices)])


def refusal(path):
    with pytest.raises(CheckpointError) as caught:
        open_any_generator(path)
    return caught.value.diagnostics()


@pytest.mark.parametrize("batch", ["N", 1, 3])
def test_images_are_the_files_output_for_the_protocols_latents(tmp_path, batch):
    path = write_generator(tmp_path / "g.onnx", batch=batch)
    (expected,) = ReferenceEvaluator(str(path)).run(None, {"code": latent_batch(SEED, range(6), 16)})
    assert np.abs(rendered(path) - (expected.transpose(0, 2, 3, 1) + 1) * 127.5).max() <= 0.501
    assert np.array_equal(rendered(path, [1, 5]), rendered(path)[[1, 5]])


def test_portraits_follow_their_options_and_other_generators_refuse_them(tmp_path):
    path, women = write_portraits(tmp_path / "p.onnx"), PortraitOptions.parse(["sex=female"])
    assert np.array_equal(rendered(path, micro_batch=1), rendered(path, micro_batch=64))
    assert not np.array_equal(rendered(path), rendered(path, portraits=women))
    with pytest.raises(ConfigError, match="only a portrait generator"):
        rendered(write_generator(tmp_path / "g.onnx"), portraits=women)


def adding(*nodes):
    return lambda model: model.graph.node.extend(nodes)


def noise():
    return helper.make_node("RandomNormalLike", ["flat"], ["noise"])


def branch(node):
    graph = helper.make_graph([node], "branch", [], [])
    return helper.make_node("If", ["flag"], ["chosen"], then_branch=graph, else_branch=graph)


def in_function(model):
    model.functions.append(
        helper.make_function("own", "f", ["flat"], ["noise"], [noise()], model.opset_import)
    )


def elsewhere(tensor):
    tensor.data_location = TensorProto.EXTERNAL
    tensor.external_data.add(key="location", value="weights.bin")
    return tensor


def ending_with(operator, *inputs, **attributes):
    def change(model):
        model.graph.node[-1].output[0] = "before"
        model.graph.node.append(helper.make_node(operator, ["before", *inputs], ["images"], **attributes))

    return change


def second_input(model):
    model.graph.input.append(helper.make_tensor_value_info("label", TensorProto.FLOAT, ["N", 10]))


def flag(*, is_on):
    return helper.make_node("Constant", [], ["flag"], value=numpy_helper.from_array(np.array(is_on)))


DROPOUT = helper.make_node("Dropout", ["flat", "", "flag"], ["d"])
CONSTANT = elsewhere(numpy_helper.from_array(np.ones(2, np.float32)))


@pytest.mark.parametrize(
    "change, words",
    [
        (adding(noise()), "random operator RandomNormalLike"),
        (adding(branch(branch(noise()))), "random operator RandomNormalLike"),
        (in_function, "random operator RandomNormalLike"),
        (adding(DROPOUT), "random operator Dropout"),
        (adding(flag(is_on=True), DROPOUT), "random operator Dropout"),
        (
            adding(branch(flag(is_on=False)), helper.make_node("Not", ["x"], ["flag"]), DROPOUT),
            "random operator Dropout",
        ),
        (lambda model: setattr(model.opset_import[0], "version", 999), "Opset 999"),
        (lambda model: setattr(model, "ir_version", 99), "g.onnx: Unsupported model IR version: 99"),
        (adding(helper.make_node("Loop", [], ["l"])), "Loop"),
        (adding(helper.make_node("Scan", [], ["l"])), "Scan"),
        (doubling_functions, "functions are inlined"),
        (lambda model: model.graph.initializer[0].CopyFrom(NO_WEIGHTS), "same image for different inputs"),
        (
            adding(helper.make_node("Gelu", ["flat"], ["g"], domain="com.microsoft")),
            "not in the ONNX standard",
        ),
        (lambda model: elsewhere(model.graph.initializer[0]), "external data"),
        (adding(branch(helper.make_node("Constant", [], ["c"], value=CONSTANT))), "external data"),
        (second_input, "one float32 input"),
        (ending_with("Transpose", perm=[0, 2, 3, 1]), "it returns float32 (1, 32, 32, 3)"),
        (ending_with("Log"), "not finite"),
        (lambda model: helper.set_model_props(model, {"facechain": '{"format": "x-9"}'}), "format 'x-9'"),
    ],
)
def test_a_file_that_is_no_repeatable_generator_is_refused(tmp_path, change, words):
    assert words in refusal(write_generator(tmp_path / "g.onnx", change))


def test_a_files_own_functions_and_a_dropout_that_is_off_are_run(tmp_path):
    def change(model):
        same = helper.make_node("Dropout", ["x"], ["y"])
        model.functions.append(helper.make_function("own", "f", ["x"], ["y"], [same], model.opset_import))
        model.opset_import.append(helper.make_opsetid("own", 1))
        ending_with("f", domain="own")(model)

    plain, wrapped = write_generator(tmp_path / "a.onnx"), write_generator(tmp_path / "b.onnx", change)
    assert np.array_equal(rendered(wrapped), rendered(plain))


@pytest.mark.parametrize(
    "define",
    [
        lambda graph: graph.node.insert(0, flag(is_on=False)),
        lambda graph: graph.initializer.append(helper.make_tensor("flag", TensorProto.BOOL, [], [False])),
    ],
)
def test_a_dropout_whose_training_mode_is_the_constant_false_is_run(tmp_path, define):
    def change(model):
        define(model.graph)
        ending_with("Dropout", "", "flag")(model)

    plain, changed = write_generator(tmp_path / "a.onnx"), write_generator(tmp_path / "b.onnx", change)
    assert np.array_equal(rendered(changed), rendered(plain))


@pytest.mark.parametrize(
    "gain, offset", [(0.5, 0.5), (0.1, 0.5), (127.5, 127.5), (131, 128), (127.5, 0), (5, 0)]
)
def test_another_range_of_values_is_refused(tmp_path, gain, offset):
    assert "must be in [-1, 1]" in refusal(write_generator(tmp_path / "g.onnx", gain=gain, offset=offset))


@pytest.mark.parametrize(
    "case", [(1.3, 0, False), (0.1, 0, False), (0.7, 0.3, False), (0.6, 0.5, True), (2.3, 0.2, True)]
)
def test_only_a_doubtful_range_gets_a_warning(tmp_path, caplog, case):
    gain, offset, is_doubtful = case
    open_any_generator(write_generator(tmp_path / "g.onnx", gain=gain, offset=offset))
    assert ("must be in [-1, 1]" in caplog.text) == is_doubtful


def registered(path, pixels):
    digest = pixel_hash(Pixels.from_array(pixels))
    return RegisteredImage(pixel_hash=digest, model=file_digest(path), seed=SEED, index=0, micro_batch=4)


def test_an_image_that_was_registered_with_another_range_is_still_regenerated(tmp_path):
    path = write_generator(tmp_path / "g.onnx", gain=0.5, offset=0.5)
    loaded, _ = open_any_generator(path, any_range=True)
    pixels = Renderer(loaded, seed=SEED, device="cpu", micro_batch=4).render_micro_batch(0)[0]
    assert regenerate(registered(path, pixels), generator=path, device="cpu").is_exact


def test_only_the_registered_pixels_are_used_to_measure_rounding(tmp_path):
    path = write_generator(tmp_path / "g.onnx")
    generated, other = rendered(path, [0, 1])
    rounded = generated ^ 1
    honest, forged = (
        regenerate(registered(path, pixels), pixels=rounded, generator=path, device="cpu")
        for pixels in (rounded, other)
    )
    assert (honest.difference_levels, honest.is_within_rounding) == (1, True)
    assert (forged.difference_levels, forged.is_within_rounding) == (None, False)


@pytest.mark.parametrize("name", ["metadata.jsonl", "manifest.json", "stage.json", "Metadata.JSONL"])
def test_generate_overwrites_no_file(tmp_path, capsys, name):
    path = write_portraits(tmp_path / "model" / "p.onnx")
    command = (
        "generate",
        "--generator",
        str(path),
        "--count",
        "2",
        "--device",
        "cpu",
        "--out",
        str(tmp_path),
    )
    (tmp_path / name).write_text("mine")
    assert f"already contains {name}" in failure(capsys, *command)[1]
    assert (tmp_path / name).rename(tmp_path / "notes.txt").read_text() == "mine"
    assert output(capsys, *command)["device"] == "cpu"


@pytest.mark.parametrize("spare_mib, calls", [(10, 1), (360, 2), (100_000, 4)])
def test_as_many_calls_run_at_once_as_fit_into_memory(tmp_path, monkeypatch, spare_mib, calls):
    loaded, _ = open_any_generator(write_generator(tmp_path / "g.onnx"))
    run, arena, threads = loaded.network.outputs, [], set()
    together = threading.Barrier(calls, timeout=60)

    def hungry(**inputs):
        if arena:
            threads.add(threading.current_thread().name)
            together.wait()
        else:
            arena.append(mmap.mmap(-1, 100 * 2**20))
            np.frombuffer(arena[0], np.uint8).fill(1)
        return run(**inputs)

    monkeypatch.setattr(loaded.network, "outputs", hungry)
    monkeypatch.setattr(generation, "_FITTING_CALLS", {})
    monkeypatch.setattr(generation, "spare_memory_bytes", lambda: spare_mib * 2**20)
    for count in (9, 8):  # the second batch cannot measure, because the memory is reused
        renderer = Renderer(loaded, seed=SEED, device="cpu", micro_batch=1, workers=4)
        assert [index for index, _ in renderer.render(range(count))] == list(range(count))
        assert len(threads) == calls


def test_other_files_get_a_message_that_names_the_cause(tmp_path, monkeypatch):
    path = write_generator(tmp_path / "g.onnx")
    onnx.save(onnx.load(path), tmp_path / "split.onnx", save_as_external_data=True)
    assert "external data" in refusal(tmp_path / "split.onnx")
    files = {
        "half.onnx": (path.read_bytes()[:5_000], "is incomplete"),
        "page.onnx": (b"<!DOCTYPE html>", "not an ONNX file"),
        "empty.onnx": (b"", "cannot load"),
        "network.pkl": (pickle.dumps({"G_ema": None}), "is a pickle"),
    }
    for name, (content, words) in files.items():
        (tmp_path / name).write_bytes(content)
        assert words in refusal(tmp_path / name)
    assert "one of celeba-32, portraits" in refusal("portrait")
    assert "contains neither" in refusal(tmp_path)
    monkeypatch.setattr(onnx_generator, "MAX_ONNX_BYTES", 1_000)
    assert "too large" in refusal(path)


def test_a_portrait_run_is_used_through_its_onnx_file_and_only_its_own_stages_count(tmp_path):
    path = write_portraits(tmp_path / "generator.onnx")
    about = json.dumps({"config": {"generator": {"family": "portrait"}}})
    save_file({"w": np.zeros(1)}, tmp_path / "generator.safetensors", metadata={"facechain": about})
    assert str(path) in refusal(tmp_path / "generator.safetensors")
    for artifact, name in ((file_digest(path), "mine"), (bytes(32), "unnamed model")):
        write_stages(tmp_path, [make_record(StageType.TRAINING, "mine", {}, source=None, artifact=artifact)])
        loaded, (training,) = open_any_generator(tmp_path)
        assert (loaded.path, training.name, training.artifact) == (path, name, loaded.digest)


def test_a_file_that_is_not_the_registered_one_is_not_opened(tmp_path):
    image = RegisteredImage(pixel_hash=bytes(32), model=bytes(32), seed=SEED, index=0, micro_batch=1)
    with pytest.raises(OtherModelError):
        regenerate(image, generator=write_generator(tmp_path / "g.onnx", adding(noise())))


def test_micro_batches_of_large_images_are_bounded(tmp_path):
    assert [default_micro_batch(side, side) for side in (32, 128, 256, 1024, 4096)] == [64, 64, 16, 1, 1]
    with pytest.raises(ConfigError, match="from 1 to 64, not 4096"):
        rendered(write_generator(tmp_path / "g.onnx", side=1024), micro_batch=4_096)


@pytest.fixture
def driver(tmp_path, monkeypatch):
    """Return the path of NVIDIA's device file, which does not exist yet."""
    monkeypatch.setenv("PATH", str(tmp_path))
    monkeypatch.delenv("CUDA_VISIBLE_DEVICES", raising=False)
    monkeypatch.setattr(gpus, "CONTROL_DEVICE", tmp_path / "nvidiactl")
    onnx_generator._warn_once.cache_clear()
    return gpus.CONTROL_DEVICE


@pytest.mark.skipif(any(distributions(name="onnxruntime-gpu")), reason="it may have a GPU")
def test_with_the_cpus_package_auto_warns_once_of_an_unused_gpu_and_cuda_is_refused(tmp_path, driver, caplog):
    loaded, _ = open_any_generator(write_generator(tmp_path / "g.onnx"))
    for warnings in (0, 1, 1):
        assert Renderer(loaded, seed=SEED, device="auto").facts["device"] == "cpu"
        assert caplog.text.count("onnxruntime-gpu[cuda,cudnn]") == len(caplog.records) == warnings
        driver.touch()
    with pytest.raises(ConfigError, match="no CUDA support"):
        Renderer(loaded, seed=SEED, device="cuda")


@pytest.mark.parametrize(
    "said, advice",
    [
        ("35: CUDA driver version is insufficient for CUDA runtime version", "update the driver"),
        ("209: no kernel image is available for execution on the device", "needs Turing"),
    ],
)
def test_an_old_driver_or_card_is_named_with_the_line_for_cuda_12(tmp_path, monkeypatch, said, advice):
    loaded, _ = open_any_generator(write_generator(tmp_path / "g.onnx"))

    def fail(*_):
        raise ValueError(f"{'onnxruntime/core/providers/cuda ' * 20} CUDA failure {said} ; GPU=-1")

    monkeypatch.setattr(type(loaded.network), "on_cuda", fail)
    with pytest.raises(ConfigError, match=rf"{advice}.*for CUDA 12.*<1\.27"):
        Renderer(loaded, seed=SEED, device="cuda")


@pytest.mark.parametrize(
    "errors, reason",
    [
        ({"HEURISTIC": 0}, None),
        ({"HEURISTIC": 1e-6, "DEFAULT": 0}, None),
        ({"HEURISTIC": 1e-6, "DEFAULT": 1e-6}, "portraits differ"),
        ({"HEURISTIC": MemoryError}, "lower --micro-batch"),
    ],
)
def test_a_gpu_draws_portraits_only_if_they_equal_the_cpus(
    *, tmp_path, monkeypatch, driver, caplog, errors, reason
):
    """No card is at hand, so its session is the CPU's, with an error added."""
    loaded, _ = open_any_generator(write_portraits(tmp_path / "p.onnx"))

    class Card:
        inputs = loaded.network.inputs

        def __init__(self, settings):
            asked.append(settings)
            self.error = errors[settings["cudnn_conv_algo_search"]]

        def outputs(self, code):
            if self.error is MemoryError:
                raise MemoryError
            return [np.concatenate([loaded.network(code=row[None]) for row in code]) + np.float32(self.error)]

    asked = []
    driver.touch()
    monkeypatch.setattr(loaded.network, "on_cuda", Card)
    monkeypatch.setattr(onnx_generator, "runtime_has_cuda", lambda: True)
    device = Renderer(loaded, seed=SEED, device="auto", micro_batch=4).facts["device"]
    assert asked == [{"use_tf32": "0", "cudnn_conv_algo_search": search} for search in errors]
    assert (device, len(caplog.records)) == (("cpu", 1) if reason else ("cuda", 0))
    assert all(reason in message for message in caplog.messages)


@pytest.mark.parametrize("suffix", ["pkl", "pt", "onnx", "safetensors"])
def test_the_code_in_a_pickle_does_not_run(tmp_path, suffix):
    class MakesFolder:
        def __reduce__(self):
            return os.mkdir, (str(tmp_path / "ran"),)

    file = tmp_path / f"generator.{suffix}"
    file.write_bytes(pickle.dumps(MakesFolder()))
    assert file.name in refusal(file)
    assert not (tmp_path / "ran").exists()
