#!/usr/bin/python3
"""Runs the commands of the installation, backup, TLS and migration guides as a user with sudo, and checks the outcomes.

It installs and removes packages: only cmake/portability.py runs it, inside a disposable root that has the packages in /.
    prepare  with a network: creates the user and downloads everything that the guides install
    booted   as a service of systemd, without a network
"""

import pwd
import ssl
import subprocess
import sys
import traceback
from pathlib import Path

import redis

sys.path.insert(0, str(Path(__file__).resolve().parents[2] / "test"))

from support.guides import code_blocks  # noqa: E402
from support.wait import wait_until  # noqa: E402

USER = "reader"
HOME = Path("/home", USER)
PASSWORD = "a-password"
KEYS = 1000
APT_OPTIONS = 'APT::Get::Assume-Yes "true"; APT::Install-Recommends "false"; Dpkg::Use-Pty "false"; quiet "2";\n'


def run(commands, status=0, **variables):
    """Runs a script as the user, in the home directory. Returns what it printed. Its first failure must have that exit status."""
    environment = [f"{name}={value}" for name, value in {"PATH": "/usr/bin:/bin", "HOME": HOME, **variables}.items()]
    result = subprocess.run(["runuser", "-u", USER, "--", "env", "-i", *environment, "bash", "-ec", commands], cwd=HOME, text=True,
                            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=600)
    print(f"$ {commands.strip()}\n{result.stdout}", flush=True)
    assert result.returncode == status, f"exit status {result.returncode}"
    return result.stdout


def prepare():
    Path("/etc/apt/apt.conf.d/99check").write_text(APT_OPTIONS)
    subprocess.run("apt-get install --download-only /basalt_*.deb redis-server >/dev/null", shell=True, check=True)
    subprocess.run(["useradd", "--create-home", "--shell", "/bin/bash", USER], check=True)
    Path("/etc/sudoers.d", USER).write_text(f"Defaults !fqdn\n{USER} ALL=(ALL) NOPASSWD: ALL\n")
    # The packages are already built, so the guide's first command has nothing to do.
    run("mkdir -p cmake build/release; cp /basalt*.deb build/release; ln -s /bin/true cmake/package.sh")


def fill(client, value):
    client.mset({f"key:{i}": value for i in range(KEYS)})


def holds(client, value):
    return client.dbsize() == KEYS and client.mget(f"key:{i}" for i in range(KEYS)) == [value.encode()] * KEYS


def is_basalt(client):
    return "basalt_version" in client.info("server")


def unit_property(unit, name):
    return subprocess.check_output(["systemctl", "show", "--value", "-p", name, unit], text=True).strip()


def forget_starts():
    """systemd allows a unit 5 starts in 10 s, and this program is faster than a reader."""
    subprocess.run(["systemctl", "reset-failed"], check=True)


def state(unit):
    """Returns whether it is enabled and whether it runs, in systemctl's words."""
    return [unit_property(unit, name) for name in ("UnitFileState", "ActiveState")]


def install():
    return run(code_blocks("OPERATIONS.md", "Installing")[0])


def check_installation():
    _, check_config, sentinel = code_blocks("OPERATIONS.md", "Installing")
    assert install().endswith("PONG\n") and state("basalt-server") == ["enabled", "active"]
    assert "0 wrong" in run(check_config)
    run(sentinel)
    assert redis.Redis(port=26379).ping()
    assert run(*code_blocks("OPERATIONS.md", "Several instances")).endswith("PONG\n")
    run("sudo systemctl disable --now basalt-server@cache; sudo rm /etc/basalt/basalt-cache.conf")
    assert "basalt_version" in run(code_blocks("OPERATIONS.md", "Redis's program names")[0] + "redis-server --version")


def check_restarts():
    """After a signal, and after the exit status 1 (ADR 177)."""
    for count, exits in (1, "no"), (2, "yes"):
        run(f"redis-cli -e CONFIG SET use-exit-on-panic {exits}; sudo systemctl kill --kill-who=main -s ABRT basalt-server")
        wait_until(lambda: unit_property("basalt-server", "NRestarts") == str(count) and state("basalt-server")[1] == "active")


def check_wrong_directory():
    """The unit's sandbox makes /srv read-only."""
    run("sudo install -d -o basalt /srv/basalt; echo 'dir /srv/basalt' | sudo tee -a /etc/basalt/basalt.conf")
    run("sudo systemctl restart basalt-server", status=1)
    wait_until(lambda: "Read-only file system" in run("sudo systemctl status -l basalt-server", status=3))
    run("sudo sed -i '$d' /etc/basalt/basalt.conf; sudo systemctl start basalt-server")


def check_backups():
    snapshot, restore_snapshot, archive, restore_archive = code_blocks("OPERATIONS.md", "Backup and restore")
    client = redis.Redis()

    def round_trip(backup, restore, name):
        forget_starts()
        fill(client, name)
        run(backup)
        assert (HOME / name).stat().st_uid == pwd.getpwnam(USER).pw_uid
        fill(client, "later")
        run(restore)
        assert holds(client, name)

    round_trip(snapshot, restore_snapshot, "backup.rdb")
    run("echo 'appendonly yes' | sudo tee -a /etc/basalt/basalt.conf; sudo systemctl restart basalt-server")
    round_trip(archive, restore_archive, "backup.tar.gz")
    round_trip(snapshot, restore_snapshot, "backup.rdb")

    fill(client, "flushed")
    run("redis-cli FLUSHALL")
    run(*code_blocks("PERSISTENCE.md", "Undoing a FLUSHALL"))
    assert holds(client, "flushed")


def check_copy_without_a_guide():
    """What someone does who has read nothing: copy a snapshot under the server that the package has started, and restart it."""
    install()
    run("sudo install -m 600 backup.rdb /var/lib/basalt/dump.rdb; sudo systemctl restart basalt-server", status=1)
    wait_until(lambda: "chown" in run("sudo systemctl status -l basalt-server", status=3))
    run("sudo chown basalt: /var/lib/basalt/dump.rdb; sudo systemctl start basalt-server")
    assert holds(redis.Redis(), "backup.rdb")


def check_tls():
    authority, certificate, configure, connect = code_blocks("TLS.md", "Getting started")
    assert run(authority + certificate + configure + connect).endswith("PONG\n")
    (HOME / "client.py").write_text(*code_blocks("TLS.md", "Getting started", "python"))
    assert run("python3 client.py") == "True\n"
    run("openssl verify -x509_strict -CAfile ca.crt tls.crt; openssl x509 -checkend $((364 * 86400)) -in tls.crt; "
        "openssl x509 -checkend $((3649 * 86400)) -in ca.crt")

    run(certificate + code_blocks("TLS.md", "Replacing certificates")[0])
    context = ssl.create_default_context(cafile=HOME / "ca.crt")
    context.load_cert_chain(HOME / "tls.crt", HOME / "tls.key")
    with context.wrap_socket(ssl.create_connection(("localhost", 6380)), server_hostname="localhost") as connection:
        assert connection.getpeercert(True) == ssl.PEM_cert_to_DER_cert((HOME / "tls.crt").read_text())


def start_redis(has_aof):
    """Debian's configuration, with a password, an ACL file and a UNIX socket."""
    run(f"""sudo apt-get install redis-server
        echo 'user default on >{PASSWORD} ~* &* +@all\nuser app on >{PASSWORD} ~key:* +get' |
            sudo install -o redis -m 600 /dev/stdin /etc/redis/users.acl
        printf '%s\\n' 'requirepass {PASSWORD}' 'aclfile /etc/redis/users.acl' 'unixsocket /run/redis/redis-server.sock' \\
            'unixsocketperm 770' 'appendonly {"yes" if has_aof else "no"}' | sudo tee -a /etc/redis/redis.conf
        sudo systemctl enable redis-server; sudo systemctl restart redis-server""")


def check_port_in_use():
    start_redis(has_aof=False)
    output = install()
    assert "Address already in use" in output and "systemctl enable --now basalt-server" in output and "Could not execute" not in output
    assert state("basalt-server")[0] == "disabled"  # or the two would race for the port at the next boot
    run("sudo systemctl start basalt-server", status=1)
    run("sudo systemctl stop redis-server; sudo systemctl start basalt-server")
    assert is_basalt(redis.Redis())


def check_migration(has_aof):
    configuration, data = code_blocks("MIGRATION.md", "From Debian's Redis package")
    leave, export_aof, start = code_blocks("MIGRATION.md", "Back to Debian's Redis package")
    start_redis(has_aof)
    client = redis.Redis(password=PASSWORD)
    fill(client, "from Redis")
    if has_aof:
        client.config_rewrite()  # which quotes the paths
    install()
    assert "\n0 wrong" in run(configuration)
    assert run(data, REDISCLI_AUTH=PASSWORD).count(f"db0:keys={KEYS},") == 2
    assert is_basalt(client) and holds(client, "from Redis") and client.info("persistence")["aof_enabled"] == has_aof
    assert state("basalt-server") == ["enabled", "active"] and state("redis-server") == ["disabled", "inactive"]
    assert "NOAUTH" in run("redis-cli PING")
    run(f"sudo usermod -aG basalt {USER}")
    assert run("redis-cli -s /run/basalt-server/basalt-server.sock --user app GET key:1", REDISCLI_AUTH=PASSWORD) == "from Redis\n"
    run(f"sudo gpasswd -d {USER} basalt")
    assert client.acl_save() and client.config_rewrite() and "Ready to accept" in Path("/var/log/basalt/basalt-server.log").read_text()

    fill(client, "from Basalt")
    run(leave + (export_aof if has_aof else "") + start, REDISCLI_AUTH=PASSWORD)
    assert not is_basalt(client) and holds(client, "from Basalt") and client.save()
    assert state("basalt-server") == ["disabled", "inactive"] and state("redis-server") == ["enabled", "active"]


# Each starts without the packages and their data. The home directory stays.
SCENARIOS = {
    "installation and backups": [check_installation, check_restarts, check_wrong_directory, check_backups],
    "a copied snapshot, and TLS": [check_copy_without_a_guide, check_tls],
    "Redis has the port": [check_port_in_use],
    "from Debian's Redis and back": [lambda: check_migration(has_aof=False)],
    "from Debian's Redis and back, with the AOF": [lambda: check_migration(has_aof=True)],
}


def booted():
    failed = []
    for title, checks in SCENARIOS.items():
        print(f"======== {title}", flush=True)
        try:
            for check in checks:
                forget_starts()
                check()
        except Exception:
            traceback.print_exc()
            subprocess.run("journalctl -n 15 -u basalt-server -u redis-server; tail /var/log/basalt/* /var/log/redis/*", shell=True, check=False)
            failed.append(title)
        run("sudo dpkg --purge basalt basalt-redis-compat redis-server redis-tools; "
            "sudo rm -rf /var/lib/basalt* /var/lib/redis.old")
    print(f"FAILED: {failed}" if failed else "passed")


if __name__ == "__main__":
    {"prepare": prepare, "booted": booted}[sys.argv[1]]()
