"""An HTTP server on loopback whose replies a test chooses."""

import http.client
import http.server
import select
import socket
import threading
import time
from contextlib import suppress
from dataclasses import dataclass, field


@dataclass
class Request:
    method: str
    path: str
    headers: http.client.HTTPMessage
    body: bytes
    at: float = field(default_factory=time.time)


@dataclass
class Response:
    status: int = 200
    text: str = "{}"
    headers: dict = field(default_factory=dict)


class Mock(http.server.ThreadingHTTPServer):
    """Records its requests. It is also a proxy, which tunnels only to loopback."""

    # A browser opens several connections at once.
    request_queue_size = 64

    def __init__(self, lab, respond=lambda _: Response(), tls=None):
        super().__init__(("127.0.0.1", 0), Handler)
        self.respond = respond
        self.requests = []
        self.url = f"{'https' if tls else 'http'}://127.0.0.1:{self.server_port}"
        if tls:
            self.socket = tls.wrap_socket(self.socket, server_side=True)
        threading.Thread(target=self.serve_forever, daemon=True).start()
        lab.cleanup.callback(self.server_close)
        lab.cleanup.callback(self.shutdown)


class Handler(http.server.BaseHTTPRequestHandler):
    def do_POST(self):
        request = Request(self.command, self.path, self.headers, self.rfile.read(int(self.headers["content-length"] or 0)))
        self.server.requests.append(request)
        response = self.server.respond(request)
        body = response.text.encode()
        with suppress(OSError):
            self.send_response_only(response.status)
            for name, value in {**response.headers, "content-length": len(body)}.items():
                self.send_header(name, value)
            self.end_headers()
            self.wfile.write(body)

    do_GET = do_PUT = do_POST

    def do_CONNECT(self):
        self.server.requests.append(Request(self.command, self.path, self.headers, b""))
        port = int(self.path.rpartition(":")[2])
        with suppress(OSError), socket.create_connection(("127.0.0.1", port)) as upstream:
            self.wfile.write(b"HTTP/1.1 200 OK\r\n\r\n")
            peers = {self.connection: upstream, upstream: self.connection}
            while True:
                for source in select.select(list(peers), [], [])[0]:
                    if not (data := source.recv(65536)):
                        return
                    peers[source].sendall(data)
