"""Tests of secrets and encrypted values."""

import asyncio
import os
import sys
import tempfile
import threading
import traceback
import unittest
from pathlib import Path
from unittest import mock

import repram
from repram import connect, connect_async
from support import ODD, OTHER_SECRET, SECRET, URLS, VECTORS, expired_receipts, increment, served, way_to_node


class Secrets(unittest.TestCase):
    """These tests don't need `cryptography`."""

    def found_in(self, **environment):
        with mock.patch.dict(os.environ, environment):
            return repram._secrets.secrets_in(repram._secrets.Default.FROM_ENVIRONMENT)

    def test_finds_secrets_in_the_option_the_variable_and_the_file(self):
        both = [SECRET, OTHER_SECRET]
        for option in (both, tuple(both), f"{SECRET}, {OTHER_SECRET}", [f"{SECRET} # new", OTHER_SECRET]):
            self.assertEqual(repram._secrets.secrets_in(option), both)
        self.assertEqual(self.found_in(), [])
        self.assertEqual(self.found_in(REPRAM_VALUE_SECRET=f'"{SECRET},{OTHER_SECRET}"'), both)
        with tempfile.TemporaryDirectory() as folder:
            file = Path(folder, "secrets")
            for encoding in ("utf-8", "utf-16-le"):
                file.write_bytes(f"\ufeff{SECRET}\r\n# old\r'{OTHER_SECRET}'\n".encode(encoding))
                self.assertEqual(self.found_in(REPRAM_VALUE_SECRET_FILE=f' "{file}" '), both)
            file.write_text(SECRET.ljust(4 * 1024 * 1024 + 1))
            with self.assertRaisesRegex(repram.BadUsage, "larger than 4 MiB"):
                self.found_in(REPRAM_VALUE_SECRET_FILE=str(file))

    def test_explains_an_invalid_secret_without_showing_it(self):
        text = "REPRAM_VALUE_SECRET"
        file = "REPRAM_VALUE_SECRET_FILE"
        for words, options, environment in (
            ("check that the variable is set", {"secret": None}, {text: SECRET}),
            ("check that the variable is set", {"secret": [SECRET, None]}, {}),
            ("must be a secret, a list of secrets", {"secret": SECRET.encode()}, {}),
            ("must be a secret, a list of secrets", {"secret": 0}, {}),
            ("^option 'secret' contains no secret", {"secret": ""}, {}),
            ("^option 'secret' contains no secret", {"secret": []}, {}),
            ("^option 'secret' is not a valid secret", {"secret": SECRET + "0"}, {}),
            (f"^secret 2 of {text} is not a valid secret", {}, {text: f"{SECRET},{SECRET.upper()}"}),
            (f"^{text} contains no secret", {}, {text: ""}),
            ("not both", {}, {text: SECRET, file: ""}),
            ("no such file$", {}, {file: ""}),
            ("no such file$", {}, {file: SECRET}),
            (f"^the file in {file} contains no secret", {}, {file: os.devnull}),
        ):
            for create in (connect, connect_async):
                with self.subTest(words), mock.patch.dict(os.environ, environment):
                    with self.assertRaisesRegex(repram.BadUsage, words) as caught:
                        create(URLS, **options)
                    shown = "".join(traceback.format_exception(repram.BadUsage, caught.exception, None))
                    self.assertNotIn(SECRET[-64:], shown.lower())

    def test_needs_cryptography_only_with_a_secret(self):
        missing = dict.fromkeys(["cryptography", "cryptography.exceptions"])
        with mock.patch.dict(sys.modules, missing), mock.patch.dict(os.environ, REPRAM_VALUE_SECRET=SECRET):
            with self.assertRaisesRegex(repram.BadUsage, "pip install cryptography"):
                connect(URLS)
            stored = bytes.fromhex(VECTORS["valid"][0]["stored"])
            with connect(URLS[0], secret=False) as plain:
                plain.put("sealed", stored)
                entry = plain.get_entry("sealed")
                self.assertEqual((entry.encrypted, entry.size, plain.get_bytes("sealed")), (True, len(stored), stored))
                for read in (plain.get, plain.get_json):
                    with self.assertRaisesRegex(repram.SecretNeeded, "'sealed' is encrypted.*REPRAM_VALUE_SECRET"):
                        read("sealed")


class Encryption(unittest.TestCase):
    def client(self, secret, url=URLS[0]):
        client = connect(url, secret=secret)
        self.addCleanup(client.close)
        return client

    def test_matches_the_vectors(self):
        for vector in VECTORS["valid"]:
            nonce, plain, stored = (bytes.fromhex(vector[name]) for name in ("nonce", "plaintext", "stored"))
            with self.subTest(vector["name"]), mock.patch("secrets.token_bytes", return_value=nonce):
                cipher = repram._cipher.Cipher([vector["secret"]])
                self.assertEqual(cipher.encrypt(vector["key"], plain), stored)
                self.assertEqual(cipher.decrypt(vector["key"], stored), plain)
        for vector in VECTORS["invalid"]:
            with self.subTest(vector["name"]):
                with self.assertRaises(repram.NotReadable) as caught:
                    repram._cipher.Cipher([vector["secret"]]).decrypt(vector["key"], bytes.fromhex(vector["stored"]))
                self.assertIs(type(caught.exception), getattr(repram, vector["error"]))

    def test_update_decrypts_and_encrypts(self):
        client = self.client(SECRET)
        for fn in (increment, increment, lambda entry: entry):
            client.update("secret-counter", fn)
        entry = client.get_entry("secret-counter", quorum=True)
        self.assertEqual((entry.json(), entry.encrypted), (2, True))

    def test_encrypts_every_write_with_a_fresh_nonce(self):
        client = self.client(SECRET)
        plain = self.client(False)
        key = "secret/" + ODD
        nonces = set()
        for write in (client.create, client.put, client.put, lambda *given: client.replace(*given, etag="*")):
            write(key, ["hidden"])
            stored = plain.get_bytes(key, quorum=True)
            self.assertNotIn(b"hidden", stored)
            nonces.add(stored[16:28])
            self.assertEqual(client.get_json(key, quorum=True), ["hidden"])
        self.assertEqual(len(nonces), 4)
        for entry in (client.get_entry(key), client.wait(key)):
            self.assertEqual((entry.value, entry.size, entry.encrypted), (b'["hidden"]', 10, True))
        self.assertEqual([change.size for change in client.watch("secret/", existing=True, timeout=0)], [54])

    def test_every_read_decrypts_or_raises(self):
        client = self.client(SECRET)
        plain = self.client(False)
        plain.put("read/plain", "1")
        self.assertFalse(plain.get_entry("read/plain").encrypted)
        self.client(OTHER_SECRET).put("read/other", "1")
        client.put("read/own", "1")
        plain.put("read/copy", plain.get_bytes("read/own"))
        for read in (client.get, client.get_json, client.get_bytes, client.get_entry, client.wait):
            self.assertRaises(repram.NotEncrypted, read, "read/plain")
            self.assertRaises(repram.WrongSecret, read, "read/other")
            self.assertRaises(repram.Damaged, read, "read/copy")
        self.assertIsNone(client.get("read/nothing"))

    def test_writes_with_the_first_secret_and_reads_with_all(self):
        async def rotate():
            with mock.patch.dict(os.environ, REPRAM_VALUE_SECRET=f"{SECRET},{OTHER_SECRET}"):
                async with connect_async(URLS[0]) as both:
                    await both.put("rotated", await both.get("rotated"))

        self.client(OTHER_SECRET).put("rotated", "x")
        asyncio.run(rotate())
        self.assertEqual(self.client(SECRET).get("rotated"), "x")

    def test_lowers_the_size_limit(self):
        with mock.patch.object(repram._cipher, "MAX_VALUE_BYTES", 100):
            client = self.client(SECRET)
            client.put("largest", bytes(56))
            for write in (client.put, client.create):
                with self.assertRaisesRegex(repram.TooLarge, "an encrypted value must be at most 56 bytes; got 57"):
                    write("too large", bytes(57))

    def test_claims_exclude_clients_with_other_secrets(self):
        clients = [self.client(secret) for secret in (SECRET, OTHER_SECRET, False)]
        for holder in clients:
            with holder.claim("mixed", value="me"):
                self.assertEqual(holder.get_json("mixed", quorum=True)["value"], "me")
                self.assertEqual([client.claim("mixed", wait=0.01) for client in clients], [None] * 3)
            self.assertIsNone(holder.get("mixed", quorum=True))

    def test_loses_a_claim_to_a_value_that_it_cannot_decrypt(self):
        with self.assertRaisesRegex(repram.ClaimLost, "overwritten"):
            with self.client(SECRET).claim("taken over", ttl=60) as held:
                self.client(OTHER_SECRET).put("taken over", "x", force=True)
                self.assertFalse(held._lease._is_renewed(repram._clock.now()))
        self.assertEqual(self.client(OTHER_SECRET).get("taken over", quorum=True), "x")

    @expired_receipts()
    def test_recognizes_its_claim_after_lost_responses(self):
        losses = ["PUT"]
        with served(way_to_node(lambda method: method in losses and not losses.remove(method))) as url:
            with connect(url, secret=SECRET) as client:
                with client.claim("found encrypted", ttl=60, wait=0) as held:
                    losses.append("PUT")
                    self.assertFalse(held._lease._is_renewed(repram._clock.now()))
                    self.assertTrue(held._lease._is_renewed(repram._clock.now()))
                    # As if a cancelled renewal had written a new version.
                    client.replace(held.key, held._lease.text, etag="*", force=True)
                self.assertEqual(losses, [])
                self.assertIsNone(client.get("found encrypted", quorum=True))

    def test_encrypts_tasks_and_sets_unreadable_ones_aside(self):
        stop = threading.Event()
        seen = []
        errors = []
        with connect(URLS, secret=SECRET) as client, connect(URLS) as plain:
            self.assertRaisesRegex(repram.BadUsage, "encrypts cannot increment", client.increment, "n")
            jobs = client.queue("secret")
            id = jobs.add("one").id
            with plain.queue("secret").take() as task:
                self.assertRaises(repram.SecretNeeded, task.text)
                self.assertEqual(client._calls.cipher.decrypt(f"\U0010ffffqueue/secret/{id}", task.value), b"one")
            plain.queue("secret").add("forged", id="forged", max_attempts=1)
            jobs.add("two", id="named")
            jobs.work(
                lambda task: (seen.append(task.text()), stop.set()),
                stop=stop,
                on_error=lambda error, _: errors.append(type(error)),
            )
            self.assertEqual((seen, errors), (["two"], [repram.NotEncrypted]))
            self.assertRaisesRegex(repram.NotEncrypted, "task 'forged'", jobs.list_set_aside()[0].text)

    def test_decrypts_many_values(self):
        values = {"secret many/a": "a", "secret many/b": "b" * 40_000}
        with connect(URLS[0], secret=SECRET) as client:
            for key, value in values.items():
                client.put(key, value)
            connect(URLS[0]).put("secret many/0", "forged")
            many = client.get_many(["secret many/0", *values]).values()
            watched = (change.entry for change in client.watch("secret many/", existing=True, values=True, timeout=0))
            for forged, *entries in (many, client.list("secret many/", values=True), watched):
                self.assertRaisesRegex(repram.NotEncrypted, forged.key, forged.text)
                self.assertEqual({entry.key: entry.text() for entry in entries}, values)
