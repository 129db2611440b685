"""Encodes and decodes Ed25519 and X25519 private keys as PKCS#8 PEM, with or without a passphrase.

Encryption uses PBES2 (RFC 8018) with scrypt and AES-256-CBC, which OpenSSL can also read. It is implemented
here because the `cryptography` package writes only 2,048 rounds of PBKDF2, against which one GPU can try
millions of passphrases a second.
"""

import base64
import binascii
import os
from contextlib import suppress
from typing import Final

from cryptography.hazmat.primitives import padding, serialization
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey
from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from cryptography.hazmat.primitives.kdf.scrypt import Scrypt

from .passphrase_text import spellings

SCRYPT_N: Final = 2**14
SCRYPT_R: Final = 8
SCRYPT_P: Final = 5
"""The parallelism parameter of scrypt.

With the chosen costs, one passphrase guess takes 16 MiB and about 0.2 s. A higher memory cost would exceed
OpenSSL's 32 MiB limit.
"""

SALT_BYTES: Final = 16
CIPHER_KEY_BYTES: Final = 32
MAX_PASSPHRASE_BYTES: Final = 1_023
"""The longest passphrase that the `cryptography` package accepts when loading a key."""

PLAIN_LABEL: Final = "PRIVATE KEY"
ENCRYPTED_LABEL: Final = "ENCRYPTED PRIVATE KEY"

_LINE: Final = 64
_INTEGER, _OCTETS, _OBJECT, _SEQUENCE = 0x02, 0x04, 0x06, 0x30
_PBES2: Final = bytes.fromhex("2a864886f70d01050d")
_SCRYPT: Final = bytes.fromhex("2b06010401da47040b")
_AES_256_CBC: Final = bytes.fromhex("60864801650304012a")


class WrongPassphrase(Exception):
    """The passphrase does not decrypt the key."""


class NotPkcs8(Exception):
    """The text is not a PEM private key of the required type. The message says what is wrong with it."""


def encode_pem(key: Ed25519PrivateKey | X25519PrivateKey, passphrase: bytes | None) -> str:
    """Return `key` as PEM text, encrypted if a passphrase is given.

    Raises ValueError if the passphrase is empty or longer than 1,023 bytes.
    """
    plain = key.private_bytes(
        serialization.Encoding.DER, serialization.PrivateFormat.PKCS8, serialization.NoEncryption()
    )
    if passphrase is None:
        return _pem(PLAIN_LABEL, plain)
    if not 1 <= len(passphrase) <= MAX_PASSPHRASE_BYTES:
        raise ValueError(
            f"a passphrase must be 1 to {MAX_PASSPHRASE_BYTES} bytes long, not {len(passphrase)}"
        )
    return _pem(ENCRYPTED_LABEL, _encrypt(plain, passphrase))


def decode_pem(text: str, passphrase: bytes | None) -> Ed25519PrivateKey:
    """Read an Ed25519 key from PEM text. Text before the PEM block is ignored.

    All spellings of the passphrase are tried; see `passphrase_text`.

    Raises:
        WrongPassphrase: the key is encrypted with a different passphrase.
        NotPkcs8: the text is damaged or contains another type of key.
    """
    key = _load(text, passphrase)
    if not isinstance(key, Ed25519PrivateKey):
        raise NotPkcs8(f"wrong key type: {type(key).__name__}")
    return key


def decode_view_pem(text: str, passphrase: bytes | None) -> X25519PrivateKey:
    """Read an X25519 key from PEM text. Raises the same errors as `decode_pem`."""
    key = _load(text, passphrase)
    if not isinstance(key, X25519PrivateKey):
        raise NotPkcs8(f"wrong key type: {type(key).__name__}")
    return key


def _load(text: str, passphrase: bytes | None) -> object:
    *others, last = spellings(passphrase or b"") or (passphrase,)
    for spelling in others:
        with suppress(WrongPassphrase):
            return _load_exactly(text, spelling)
    return _load_exactly(text, last)


def _load_exactly(text: str, passphrase: bytes | None) -> object:
    encrypted = is_encrypted(text)
    try:
        return serialization.load_pem_private_key(pem_block(text).encode(), passphrase if encrypted else None)
    except (ValueError, TypeError) as error:
        if encrypted and _is_intact(text):
            raise WrongPassphrase from error
        raise NotPkcs8("damaged or truncated") from error
    except Exception as error:  # the library has its own errors for unsupported keys
        raise NotPkcs8(f"not readable: {type(error).__name__}") from error


def is_encrypted(text: str) -> bool:
    """Return whether the PEM key in `text` needs a passphrase. Raises NotPkcs8 if there is no key."""
    return pem_block(text).startswith(f"-----BEGIN {ENCRYPTED_LABEL}-----")


def pem_block(text: str) -> str:
    """Extract the PKCS#8 PEM block from `text`. Raises NotPkcs8 if it is missing or truncated."""
    for label in (ENCRYPTED_LABEL, PLAIN_LABEL):
        begin, end = f"-----BEGIN {label}-----", f"-----END {label}-----"
        _, found, rest = text.partition(begin)
        if found:
            body, closed, _ = rest.partition(end)
            if not closed:
                raise NotPkcs8("truncated: no END line")
            return f"{begin}{body}{end}\n"
    raise NotPkcs8("no private key in PEM form")


def _is_intact(text: str) -> bool:
    """Return whether the PEM block is intact: valid base64 of one DER sequence with the correct length."""
    lines = pem_block(text).split("\n")
    try:
        der = base64.b64decode("".join(line.strip() for line in lines[1:-2]), validate=True)
    except binascii.Error:
        return False
    if len(der) < 3 or der[0] != _SEQUENCE:
        return False
    if der[1] < 0x80:
        return len(der) == 2 + der[1]
    width = der[1] & 0x7F
    return len(der) == 2 + width + int.from_bytes(der[2 : 2 + width], "big")


def _encrypt(plain: bytes, passphrase: bytes) -> bytes:
    salt, vector = os.urandom(SALT_BYTES), os.urandom(algorithms.AES.block_size // 8)
    stretched = Scrypt(salt=salt, length=CIPHER_KEY_BYTES, n=SCRYPT_N, r=SCRYPT_R, p=SCRYPT_P)
    encryptor = Cipher(algorithms.AES(stretched.derive(passphrase)), modes.CBC(vector)).encryptor()
    padder = padding.PKCS7(algorithms.AES.block_size).padder()
    ciphertext = encryptor.update(padder.update(plain) + padder.finalize()) + encryptor.finalize()
    costs = (_integer(cost) for cost in (SCRYPT_N, SCRYPT_R, SCRYPT_P, CIPHER_KEY_BYTES))
    # RFC 7914, section 7
    kdf = _der(_SEQUENCE, _der(_OBJECT, _SCRYPT), _der(_SEQUENCE, _der(_OCTETS, salt), *costs))
    cipher = _der(_SEQUENCE, _der(_OBJECT, _AES_256_CBC), _der(_OCTETS, vector))
    scheme = _der(_SEQUENCE, _der(_OBJECT, _PBES2), _der(_SEQUENCE, kdf, cipher))
    return _der(_SEQUENCE, scheme, _der(_OCTETS, ciphertext))


def _integer(value: int) -> bytes:
    return _der(_INTEGER, value.to_bytes(value.bit_length() // 8 + 1, "big"))


def _der(tag: int, *parts: bytes) -> bytes:
    content = b"".join(parts)
    size = len(content)
    if size < 0x80:
        return bytes((tag, size)) + content
    width = size.to_bytes((size.bit_length() + 7) // 8, "big")
    return bytes((tag, 0x80 | len(width))) + width + content


def _pem(label: str, der: bytes) -> str:
    text = base64.b64encode(der).decode("ascii")
    lines = [text[start : start + _LINE] for start in range(0, len(text), _LINE)]
    return "\n".join((f"-----BEGIN {label}-----", *lines, f"-----END {label}-----", ""))
