"""A TrustMark says the 8 bytes of a watermark, and other people's say something else."""

from facechain.media.watermark.trustmark_payload import binding_of, code_in, code_of_binding, payload_of

CODE = bytes.fromhex("0123456789abcdef")


def test_the_bits_lead_back_to_the_8_bytes():
    bits = "0000000100100011010001010110011110001001101010111100110111101111"
    assert payload_of(CODE) == f"{bits}1010"
    assert binding_of(CODE) == f"2*{bits}1010"
    assert code_in(payload_of(CODE)) == code_of_binding(binding_of(CODE)) == CODE


def test_values_of_others_are_not_ours():
    for payload in ("", "0" * 68, payload_of(CODE)[1:], payload_of(CODE) + "0", payload_of(CODE) + "\n"):
        assert code_in(payload) is None
    assert code_of_binding(binding_of(CODE).replace("2*", "1*")) is None
