"""Tests of tokens and HTTPS."""

import os
import socket
import ssl
import unittest
from contextlib import suppress
from unittest import mock

import repram
from repram import connect
from support import (
    ODD,
    URLS,
    Silent,
    clock_ahead,
    get_async,
    get_blocking,
    raw_proxy,
    relay,
    served,
    through,
    wait_in_session,
)


class Token(unittest.TestCase):
    def test_reports_a_bad_token_and_sends_the_configured_one(self):
        for status, token in ((401, ""), (403, "another-token-than-that")):
            for size in (1, 5_000_000):
                with self.subTest(token=token, size=size), self.assertRaises(repram.Refused) as caught:
                    connect(URLS, token=token).put("a", bytes(size))
                self.assertEqual(caught.exception.status, status)
                self.assertIn(caught.exception.words, str(caught.exception))
                self.assertIn("REPRAM_CLIENT_TOKEN", str(caught.exception))
        # Some readers of env files keep the quotes.
        quoted = {"REPRAM_URL": f'"{URLS[0]}"', "REPRAM_CLIENT_TOKEN": f"'{os.environ['TOKEN']}'"}
        with mock.patch.dict(os.environ, quoted):
            connect().put("a", "x")
        with mock.patch.dict(os.environ, {"REPRAM_URL": URLS[0], "REPRAM_CLIENT_TOKEN": os.environ["TOKEN"]}):
            client = connect()
        client.put("a", "x")
        changes = client.watch(existing=True, timeout=60)
        self.assertEqual(next(changes).key, "a")
        client.put("last", "x")
        self.assertEqual(next(changes).key, "last")
        with clock_ahead(60):
            self.assertEqual(list(changes), [])
        self.assertTrue(wait_in_session(client, "b"))


class NotAllowed(unittest.TestCase):
    def test_names_the_option_and_asks_for_no_token(self):
        head = b"HTTP/1.1 403 Forbidden\r\nX-REPRAM-Node: 1.0.0\r\nX-REPRAM-Error: not_allowed\r\n"
        with served(raw_proxy(head + b"Connection: close\r\nContent-Length: 0\r\n\r\n", [])) as url:
            waits = (lambda url: connect(url).wait("k"), lambda url: next(connect(url).watch()))
            for call in (get_blocking, get_async, *waits):
                with self.assertRaisesRegex(repram.Refused, "--allow-from") as caught:
                    call(url)
                self.assertEqual(caught.exception.code, "not_allowed")
                self.assertNotIn("TOKEN", str(caught.exception))


class Https(unittest.TestCase):
    def test_requires_a_certificate_from_the_ca(self):
        with self.assertRaisesRegex(repram.NotReachable, "certificate.*REPRAM_CA_FILE"):
            connect(URLS).get("a")
        with connect(URLS, ca_file=os.environ["CA_FILE"]) as client:
            client.put("a", bytes(5_000_000))
            self.assertEqual(len(client.get_bytes("a")), 5_000_000)
            self.assertEqual(next(client.watch(existing=True)).key, "a")
            self.assertTrue(wait_in_session(client, "b"))

    def test_accepts_a_host_name_with_a_trailing_dot(self):
        found = socket.getaddrinfo("127.0.0.1", URLS[0].split(":")[2], type=socket.SOCK_STREAM)
        with mock.patch("socket.getaddrinfo", return_value=found):
            self.assertIsNone(connect("https://node.invalid.", ca_file=os.environ["CA_FILE"]).get("nothing"))

    def test_needs_a_closure_alert_after_a_value_without_a_length(self):
        class Cut(raw_proxy(b"HTTP/1.1 200 OK\r\nX-Repram-Node: 1\r\n\r\nhello", [])):
            pass

        class Whole(Cut):
            def handle(self):
                super().handle()
                with suppress(OSError):
                    self.connection.unwrap()

        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(os.environ["CERT_FILE"], os.environ["KEY_FILE"])
        with served(Cut, tls) as cut, served(Whole, tls) as whole:
            for get in (get_blocking, get_async):
                self.assertRaisesRegex(repram.NotReachable, "complete", get, cut, ca_file=os.environ["CA_FILE"])
                self.assertEqual(get(whole, ca_file=os.environ["CA_FILE"]), "hello")

    def test_goes_through_a_proxy(self):
        seen = []

        class Proxy(Silent):
            def do_CONNECT(self):
                seen.append((self.path, self.headers["Proxy-Authorization"]))
                self.send_response(200)
                self.end_headers()
                self.wfile.flush()
                with socket.socket() as node:
                    node.connect(("127.0.0.1", int(URLS[0].split(":")[2])))
                    relay(self.connection, node)
                self.close_connection = True

        with connect(URLS, ca_file=os.environ["CA_FILE"]) as client:
            client.put("proxied", ODD)
        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(os.environ["CERT_FILE"], os.environ["KEY_FILE"])
        for proxy_tls in (None, tls):
            with served(Proxy, proxy_tls) as url, through(url, "https_proxy"):
                for get in (get_blocking, get_async):
                    self.assertEqual(get("https://node.invalid", ca_file=os.environ["CA_FILE"]), ODD)
                    if proxy_tls is not None:
                        with self.assertRaisesRegex(repram.NotReachable, "with the proxy failed.*REPRAM_CA_FILE"):
                            get("https://node.invalid")
        self.assertEqual(seen, [("node.invalid:443", "Basic bWU6c2VjcmV0")] * 4)
