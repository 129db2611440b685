"""Checks the real cost of encrypting a key, which `conftest.py` lowers for all other tests."""

import base64

from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from facechain.node.keys import pkcs8
from facechain.node.keys.pkcs8 import SCRYPT_N as REAL_COST  # imported before any fixture changes it

STATED_COSTS = bytes.fromhex("02024000 020108 020105")
"""N = 16,384, r = 8 and p = 5, as DER integers."""


def test_a_key_is_encrypted_at_full_cost_and_opens_again(monkeypatch):
    monkeypatch.setattr(pkcs8, "SCRYPT_N", REAL_COST)
    key = Ed25519PrivateKey.generate()
    text = pkcs8.encode_pem(key, b"passphrase")
    assert STATED_COSTS in base64.b64decode("".join(text.splitlines()[1:-1]))
    assert pkcs8.decode_pem(text, b"passphrase").private_bytes_raw() == key.private_bytes_raw()
