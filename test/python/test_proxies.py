"""Tests of calls through proxies."""

import os
import posixpath
import unittest
import urllib.parse
from unittest import mock

import repram
from repram import connect
from support import ODD, URLS, get_async, get_blocking, raw_proxy, run_program, served, through, way_to_node


def normalized(target):
    """Rewrites a path like nginx does if `proxy_pass` has a path."""
    path, mark, query = target.partition("?")
    path = urllib.parse.unquote(path)
    return urllib.parse.quote(posixpath.normpath(path) + "/" * path.endswith("/")) + mark + query


def without_query_keys(target):
    """Makes the node reject a key in the query, like an upstream node."""
    return "/v1/unknown" if "?key=" in target else target


class Proxies(unittest.TestCase):
    def test_keeps_keys_apart_if_a_proxy_rewrites_paths(self):
        keys = ["way/a/b", "way/a//b", "way/a/./b", "way/a/b/", "way/x/../a/b", "way/a%2Fb", "way/" + ODD]

        def rewrite(target):
            # Apache rejects an escaped slash in a path.
            return "/v1/unknown" if "%2F" in target.split("?")[0] else normalized(target)

        with served(way_to_node(path=rewrite)) as url:
            with connect(url) as client:
                for key in keys:
                    self.assertIsNone(client.get(key))
                    client.create(key, key)
                self.assertEqual([client.get(key, quorum=True) for key in keys], keys)
        self.assertEqual(set(connect(URLS[0]).keys("way/")), set(keys))

    @mock.patch("repram._pool._OVERDUE", 60)
    def test_sends_a_fragile_key_in_the_path_only_if_it_arrives_intact(self):
        seen = []
        with served(way_to_node(path=lambda path: seen.append(path) or without_query_keys(path))) as url:
            with connect(url) as client:
                client.put("early//a", "x")
                self.assertEqual(client.get("early//a"), "x")
        path = "/v1/data/early%2F%2Fa"
        query = "?current=true"
        self.assertEqual(seen, ["/v1/data/?key=early%2F%2Fa", "/v1/data/.%2F", path, path + query])
        with served(way_to_node(path=lambda path: normalized(without_query_keys(path)))) as url:
            with connect(url) as client, self.assertRaisesRegex(repram.Refused, "cannot take this key"):
                client.get("early//a")

    def test_restores_a_version_that_a_proxy_altered(self):
        for alter in (lambda tag: "W/" + tag, lambda tag: tag[:-1] + '-gzip"'):
            with served(way_to_node(etag=alter)) as url, connect(url) as client:
                client.put("altered", "1")
                self.assertTrue(client.replace("altered", "2", etag=client.get_entry("altered")))

    def test_never_reads_the_system_settings_of_macos(self):
        program = """if True:
            import asyncio, http.client, os, ssl, sys, tempfile, types, urllib.parse
            system = sys.modules["_scproxy"] = types.ModuleType("_scproxy")
            system._get_proxies = system._get_proxy_settings = lambda: sys.exit("this can crash a forked child")
            sys.platform = "darwin"
            from repram._proxies import proxy_for
            os.environ.clear()
            node = urllib.parse.urlsplit("http://node.invalid:80")
            print(proxy_for(node))
            os.environ["http_proxy"] = "proxy.invalid:1"
            print(proxy_for(node).netloc)
        """
        self.assertEqual(run_program(program), "None\nproxy.invalid:1\n")

    def test_honours_no_proxy(self):
        for node, direct, proxied in (
            ("10.1.2.3:80", ["10.0.0.0/8", "a, 10.1.2.3/16", "10.*", "10.1.2.3:80", "*"], ["11.0.0.0/8", "::/0", ""]),
            ("[fd00::1]:80", ["fd00::/8", "fd00:0::1", "[fd00::1]:80"], ["[fd00::1]:81", "10.0.0.0/8"]),
            ("a.corp:80", ["*.corp", ".corp", "x CORP", "a*.corp", "*.corp:80"], ["orp", "*.corp:81", "1/x", "."]),
        ):
            for entry in direct + proxied:
                environment = {"http_proxy": "proxy.invalid:1", "no_proxy": entry}
                with self.subTest(node=node, no_proxy=entry), mock.patch.dict(os.environ, environment):
                    proxy = repram._proxies.proxy_for(urllib.parse.urlsplit(f"http://{node}"))
                    self.assertEqual(proxy is None, entry in direct)

    def assert_blames(self, proxy, pattern, **options):
        """Checks the error of both clients, for a node with TLS and one without."""
        for scheme in ("http", "https"):
            for get in (get_blocking, get_async):
                with self.subTest(pattern, scheme=scheme, get=get.__name__), through(proxy, f"{scheme}_proxy"):
                    with self.assertRaisesRegex(repram.ClientError, pattern) as caught:
                        get(f"{scheme}://node.invalid", token="client-token", **options)
                    self.assertIn(f"through the proxy {proxy.partition('//')[2]} ", str(caught.exception))
                    self.assertNotRegex(str(caught.exception), "secret|TOKEN|not a REPRAM node")

    def test_names_the_proxy_in_errors(self):
        refusals = {403: "returned 403", 407: "returned 407.*user:password@", 502: "returned 502"}
        replies = {b"HTTP/1.1 %d No\r\n\r\n" % status: pattern for status, pattern in refusals.items()}
        for reply, pattern in {**replies, b"": "connection closed"}.items():
            received = []
            with served(raw_proxy(reply, received)) as url:
                self.assert_blames(url, pattern)
            self.assertEqual(len(received), 4)
        self.assert_blames(url, "is the proxy running")
        with served(raw_proxy(None, [])) as url:
            self.assert_blames(url, "no response within|timed out", timeout=0.2)

    def test_sends_no_plaintext_to_an_https_proxy(self):
        received = []
        with served(raw_proxy(b"HTTP/1.1 400 No\r\n\r\n", received)) as url:
            self.assert_blames(url.replace("http:", "https:"), "the TLS handshake with the proxy failed")
        # 0x16 starts a TLS handshake.
        self.assertEqual([data[0] for data in received], [0x16] * 4)

    def test_explains_an_invalid_proxy(self):
        for proxy in ("socks5://proxy.invalid:1", "http://proxy.invalid:port", "http://[", "http://"):
            with mock.patch.dict(os.environ, {"http_proxy": proxy, "no_proxy": ""}):
                with self.subTest(proxy), self.assertRaisesRegex(repram.NotReachable, "http_proxy must be a URL"):
                    connect("http://node.invalid").get("a")
