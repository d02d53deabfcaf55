"""One S3 bucket in memory, with TLS, for package.sh: `mock_s3.py ADDRESS PORT CERTIFICATE KEY`."""

import ssl
import sys
from datetime import UTC, datetime
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, unquote, urlsplit

#: The contents and the modification time, by key.
OBJECTS: dict[str, tuple[bytes, str]] = {}


def render_listing(prefix: str, after: str) -> bytes:
    entries = []
    for key, (data, modified) in sorted(OBJECTS.items()):
        if key.startswith(prefix) and key > after:
            folder, slash, _ = key.removeprefix(prefix).partition("/")
            entries.append(
                f"<CommonPrefixes><Prefix>{prefix}{folder}/</Prefix></CommonPrefixes>"
                if slash
                else f"<Contents><Key>{key}</Key><Size>{len(data)}</Size>"
                f"<LastModified>{modified}</LastModified></Contents>"
            )
    body = "".join(dict.fromkeys(entries))
    return f"<ListBucketResult><IsTruncated>false</IsTruncated>{body}</ListBucketResult>".encode()


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def respond(self) -> None:
        url = urlsplit(self.path)
        key = unquote(url.path)[1:].partition("/")[2]
        query = dict(parse_qsl(url.query))
        status = 200
        body = b""
        if self.command == "PUT":
            data = self.rfile.read(int(self.headers["Content-Length"]))
            OBJECTS[key] = data, datetime.now(UTC).isoformat()
        elif self.command == "DELETE":
            OBJECTS.pop(key, None)
        elif not key:
            body = render_listing(query.get("prefix", ""), query.get("start-after", ""))
        elif key in OBJECTS:
            body = OBJECTS[key][0]
        else:
            status = 404
            body = b"<Error><Code>NoSuchKey</Code></Error>"
        self.send_response(status)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    do_GET = do_PUT = do_DELETE = respond


if __name__ == "__main__":
    address, port, certificate, private_key = sys.argv[1:]
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, private_key)
    server = ThreadingHTTPServer((address, int(port)), Handler)
    server.socket = context.wrap_socket(server.socket, True, do_handshake_on_connect=False)
    server.serve_forever()
