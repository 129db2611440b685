import pytest

from facechain.gan.training.run_verdict import RunVerdict


def stats(d_loss, g_loss, count=20):
    return [{"images_seen": 100 * n, "d_loss": d_loss(n), "g_loss": g_loss(n)} for n in range(1, count + 1)]


@pytest.mark.parametrize(
    "rows, settled, said",
    [
        (stats(lambda n: 1.3 + 5 / n**3, lambda n: 0.8 + 0.2 * (n % 2)), True, "have settled"),
        (stats(lambda _: 1.3, lambda n: n / 4), False, "the generator loss went from 3.62 to 4.62"),
        (stats(lambda n: 20 / n, lambda _: 0.8), False, "have not settled"),
        (stats(lambda n: 0.01 / n, lambda _: 0.8), True, "have settled"),
        (stats(lambda _: 1.3, lambda _: 0.8, count=4), None, "too short"),
        ([], None, "too short"),
    ],
)
def test_losses_have_settled_if_the_last_two_fifths_agree(rows, settled, said):
    verdict = RunVerdict.of(1.0, rows)
    assert verdict.has_settled is settled
    assert said in verdict.describe_losses()


def test_a_run_without_a_discriminator_loss_is_judged_by_the_other():
    rows = [{"images_seen": n, "g_loss": 2.0} for n in range(1, 21)]
    assert RunVerdict.of(1.0, rows).losses == {"g_loss": (2.0, 2.0)}


@pytest.mark.parametrize("variety, is_varied", [(0.17, False), (0.6, True)])
def test_far_less_variety_than_real_faces_is_named(variety, is_varied):
    verdict = RunVerdict.of(variety, [])
    assert verdict.is_varied is is_varied
    assert ("very similar" in verdict.describe_variety()) is not is_varied
