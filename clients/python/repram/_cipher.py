"""Encrypts and decrypts values."""

# A program that copies this package must pass mypy without `cryptography` too.
# mypy: disable-error-code="import-not-found"

from __future__ import annotations

import secrets
from typing import Dict, Sequence

from ._arguments import MAX_VALUE_BYTES
from ._errors import BadUsage, Damaged, NotEncrypted, NotReadable, TooLarge, WrongSecret
from ._secrets import SECRET_PREFIX

# An encrypted value is a header (the marker, the version and the secret's id), a nonce, the ciphertext and a tag. The
# format is stored on nodes, so every later release must read it. It is described in docs/reference/wire.md.
# UTF-8 never uses 0xff, so no text is mistaken for an encrypted value.
MARKER = b"\xffREPRAM"
_FORMAT_VERSION = 1
_ID_BYTES = 8
_AES_KEY_BYTES = 32
_NONCE_BYTES = 12
_TAG_BYTES = 16
_HEADER_BYTES = len(MARKER) + 1 + _ID_BYTES
_CIPHERTEXT_START = _HEADER_BYTES + _NONCE_BYTES
OVERHEAD_BYTES = _CIPHERTEXT_START + _TAG_BYTES


class Cipher:
    """
    Encrypts values with AES-256-GCM under the first of its secrets, and decrypts with any of them. It never changes,
    and nonces come from the operating system, so threads and forked children can share it.
    """

    def __init__(self, valid_secrets: Sequence[str]):
        try:
            from cryptography.exceptions import InvalidTag
            from cryptography.hazmat.primitives.ciphers.aead import AESGCM
            from cryptography.hazmat.primitives.hashes import SHA256
            from cryptography.hazmat.primitives.kdf.hkdf import HKDF
        except ImportError as error:
            raise BadUsage(
                "encryption needs the 'cryptography' package; install it with: pip install cryptography"
            ) from error
        self._invalid_tag = InvalidTag
        # Keyed by the header that starts every value encrypted with that secret.
        self._aes: Dict[bytes, AESGCM] = {}
        for secret in valid_secrets:
            material = bytes.fromhex(secret.removeprefix(SECRET_PREFIX))
            # The secret is uniformly random, so HKDF needs no salt (RFC 5869 section 3.1).
            secret_id = HKDF(SHA256(), _ID_BYTES, salt=None, info=b"repram-node v1 secret id").derive(material)
            aes_key = HKDF(SHA256(), _AES_KEY_BYTES, salt=None, info=b"repram-node v1 value key").derive(material)
            self._aes[MARKER + bytes([_FORMAT_VERSION]) + secret_id] = AESGCM(aes_key)
        self._header = next(iter(self._aes))

    def encrypt(self, key: str, plain: bytes) -> bytes:
        """Returns the bytes to store under `key`. The tag also covers the header and the key's name."""
        max_bytes = MAX_VALUE_BYTES - OVERHEAD_BYTES
        if len(plain) > max_bytes:
            raise TooLarge(f"an encrypted value must be at most {max_bytes} bytes; got {len(plain)}", 413)
        header = self._header
        nonce = secrets.token_bytes(_NONCE_BYTES)
        return header + nonce + self._aes[header].encrypt(nonce, plain, header + key.encode())

    def decrypt(self, key: str, stored: bytes, subject: str = "") -> bytes:
        """Returns the value that was encrypted for `key`. Raises a `NotReadable` error that says why it can't."""
        subject = subject or f"the value of {key!r}"
        if not stored.startswith(MARKER):
            raise NotEncrypted(f"{subject} is not encrypted, so anyone could have written it; read it without a secret")
        version = stored[len(MARKER)] if len(stored) > len(MARKER) else _FORMAT_VERSION
        if version != _FORMAT_VERSION:
            raise NotReadable(f"{subject} uses encryption format {version}; upgrade this client to read it")
        if len(stored) < OVERHEAD_BYTES:
            raise Damaged(f"{subject} is damaged: it is too short")
        header = stored[:_HEADER_BYTES]
        nonce = stored[_HEADER_BYTES:_CIPHERTEXT_START]
        if header not in self._aes:
            raise WrongSecret(f"{subject} was encrypted with a different secret")
        try:
            return self._aes[header].decrypt(nonce, stored[_CIPHERTEXT_START:], header + key.encode())
        except self._invalid_tag as error:
            raise Damaged(f"{subject} is damaged: it was changed, or copied from another key") from error
