"""Chooses the proxy of the environment for each request of the default client."""

import ipaddress
import re
import ssl
from collections.abc import Callable, Mapping
from typing import Any

import httpx

from ._errors import InvalidRequestError


def proxy_for(url: httpx.URL, proxies: Mapping[str, str]) -> str | None:
    """Choose among the proxies of urllib's getproxies. Loopback never has one."""
    entries = (entry.strip() for entry in proxies.get("no", "").split(","))
    if _is_loopback(url.host) or any(_matches(url, e) for e in entries if e):
        return None
    if not (proxy := proxies.get(url.scheme) or proxies.get("all")):
        return None
    return proxy if "://" in proxy else f"http://{proxy}"


def without_credentials(proxy: str) -> str:
    return re.sub(r"(?s)://.*@", "://", proxy)


def _is_loopback(host: str) -> bool:
    try:
        address = ipaddress.ip_address(host)
    except ValueError:
        return host == "localhost"
    return (getattr(address, "ipv4_mapped", None) or address).is_loopback


def _matches(url: httpx.URL, entry: str) -> bool:
    """Read an entry of NO_PROXY as httpx does, but ignore a malformed one."""
    if "://" not in entry:
        if entry.count(":") > 1:  # IPv6
            entry = entry if entry.startswith("[") else f"[{entry.partition('/')[0]}]"
        elif entry != "*":
            entry = f"*{entry}"
        entry = f"all://{entry}"
    try:
        pattern = httpx.URL(entry)
        host = pattern.host
    except httpx.InvalidURL, ValueError:
        return False
    if pattern.scheme not in ("all", url.scheme):
        return False
    if pattern.port not in (None, url.port):
        return False
    if host.startswith("*."):
        return url.host.endswith(host[1:])
    if host.startswith("*") and f".{url.host}".endswith(f".{host[1:]}"):
        return True
    return host in ("", "*", url.host)


class Router(httpx.BaseTransport, httpx.AsyncBaseTransport):
    """Has a transport for each proxy in use, so an unused proxy cannot fail a call."""

    def __init__(
        self, proxies: Mapping[str, str], tls: ssl.SSLContext, limits: httpx.Limits
    ) -> None:
        self._proxies, self._tls, self._limits = proxies, tls, limits
        self._transports: dict[str | None, Any] = {}

    def _transport(self, url: httpx.URL, make: Callable[..., Any]) -> Any:
        proxy = proxy_for(url, self._proxies)
        if transport := self._transports.get(proxy):
            return transport
        try:
            made = make(verify=self._tls, limits=self._limits, proxy=proxy)
        except ImportError:
            reason = "SOCKS needs `pip install 'httpx[socks]'`"
        except httpx.InvalidURL, ValueError:  # its text may have the password
            reason = "its URL is not a valid http, https or socks5 URL"
        else:
            return self._transports.setdefault(proxy, made)
        raise InvalidRequestError(
            f"cannot use the proxy of the environment: {reason};"
            f" to connect directly, add {url.host} to NO_PROXY"
        )

    def handle_request(self, request: httpx.Request) -> httpx.Response:
        make = httpx.HTTPTransport
        transport: httpx.BaseTransport = self._transport(request.url, make)
        return transport.handle_request(request)

    async def handle_async_request(self, request: httpx.Request) -> httpx.Response:
        make = httpx.AsyncHTTPTransport
        transport: httpx.AsyncBaseTransport = self._transport(request.url, make)
        return await transport.handle_async_request(request)

    def close(self) -> None:
        for transport in list(self._transports.values()):
            transport.close()

    async def aclose(self) -> None:
        for transport in list(self._transports.values()):
            await transport.aclose()
