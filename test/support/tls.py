"""Certificates for tests, generated on first use, and a TLS client whose bytes on the wire a test controls."""

import atexit
import functools
import shutil
import socket
import ssl
import subprocess
import tempfile
from pathlib import Path
from types import SimpleNamespace

NEW_CERTIFICATE = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes".split()


def openssl(*words):
    subprocess.run(["openssl", *map(str, words)], check=True, capture_output=True)


@functools.cache
def directory():
    path = Path(tempfile.mkdtemp(prefix="basalt-tls-"))
    atexit.register(shutil.rmtree, path, ignore_errors=True)
    return path


def identity(name, authority="ca", days=30):
    """Returns the paths `cert` and `key` for a common name. Without an authority, it is one itself."""
    files = SimpleNamespace(cert=str(directory() / f"{name}-{authority}-{days}.crt"), key=str(directory() / f"{name}-{authority}-{days}.key"))
    if Path(files.cert).exists():
        return files
    signing = ["-addext", "keyUsage=keyCertSign"]
    if authority:
        signer = identity(authority, None)
        signing = ["-CA", signer.cert, "-CAkey", signer.key, "-addext", "basicConstraints=CA:FALSE",
                   "-addext", f"subjectAltName=IP:127.0.0.1,DNS:localhost,URI:urn:any,URI:urn:{name}"]
    openssl(*NEW_CERTIFICATE, "-subj", f"/CN={name}", "-days", days, "-keyout", files.key, "-out", files.cert, *signing)
    return files


def authority_file(name="ca"):
    return identity(name, None).cert


def server_args(name="server", authority="ca"):
    files = identity(name, authority)
    return {"tls-cert-file": files.cert, "tls-key-file": files.key, "tls-ca-cert-file": authority_file(authority)}


@functools.cache
def context(name="client", authority="ca", version=None):
    """A client context that trusts the default authority. With no name, it has no certificate."""
    made = ssl.create_default_context(cafile=authority_file())
    made.verify_flags |= ssl.VERIFY_X509_STRICT | ssl.VERIFY_X509_PARTIAL_CHAIN  # the default from Python 3.13 on
    made.options |= getattr(ssl, "OP_IGNORE_UNEXPECTED_EOF", 0)
    if name:
        made.load_cert_chain(identity(name, authority).cert, identity(name, authority).key)
    if version:
        made.minimum_version = made.maximum_version = version
    return made


class RawTls:
    """Nothing is sent unless the test passes the result of output() to `sock`."""

    def __init__(self, port, tls_context=None):
        self.sock = socket.create_connection(("127.0.0.1", port), timeout=30)
        self.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.incoming, self.outgoing = ssl.MemoryBIO(), ssl.MemoryBIO()
        self.tls = (tls_context or context()).wrap_bio(self.incoming, self.outgoing, server_hostname="localhost")

    def output(self):
        return self.outgoing.read()

    def step(self):
        """Returns whether the client's side of the handshake is complete."""
        try:
            self.tls.do_handshake()
        except ssl.SSLWantReadError:
            return False
        return True

    def handshake(self):
        """With TLS 1.3, the client's last flight is left in output()."""
        while not self.step():
            self.sock.sendall(self.output())
            assert self._receive()
        return self

    def encrypt(self, data):
        self.tls.write(data)
        return self.output()

    def close_notify(self):
        try:
            self.tls.unwrap()
        except ssl.SSLWantReadError:
            pass
        return self.output()

    def _receive(self):
        data = self.sock.recv(1 << 20)
        self.incoming.write(data)
        return data

    def read_to_end(self):
        """Returns the plain text up to the server's close_notify, and fails if there is none."""
        data = bytearray()
        while True:
            try:
                if not (more := self.tls.read(1 << 20)):
                    return bytes(data)
                data += more
            except ssl.SSLZeroReturnError:
                return bytes(data)
            except ssl.SSLWantReadError:
                assert self._receive(), "closed without close_notify"
