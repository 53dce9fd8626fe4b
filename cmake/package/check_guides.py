#!/usr/bin/python3
"""Runs the commands of the installation, backup, TLS and migration guides as a user with sudo, and checks the outcomes.

It installs and removes packages: only test/ci/portability.py runs it, inside a disposable root that has the packages in /.
    prepare  with a network: creates the user and downloads everything that the guides install
    booted   as a service of systemd, without a network
"""

import pwd
import socket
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
LOG = Path("/var/log/basalt/basalt-server.log")
APT_OPTIONS = 'APT::Get::Assume-Yes "true"; APT::Install-Recommends "false"; Dpkg::Use-Pty "false"; quiet "2";\n'


def run(commands, status=0, **variables):
    """Runs a script as the user, in the home directory. Returns what it printed. Its first failure must have that exit status."""
    environment = [f"{name}={value}" for name, value in {"PATH": "/usr/bin:/bin", "HOME": HOME, **variables}.items()]
    result = subprocess.run(["runuser", "-u", USER, "--", "env", "-i", *environment, "bash", "-ec", commands], cwd=HOME, text=True,
                            stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, timeout=600)
    print(f"$ {commands.strip()}\n{result.stdout}", flush=True)
    assert result.returncode == status, f"exit status {result.returncode}"
    return result.stdout


def paste(commands, **variables):
    """Like a terminal, goes on after a command that fails."""
    return run(f"set +e\n{commands}\ntrue", **variables)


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


def state(unit):
    """Returns whether it is enabled and whether it runs, in systemctl's words."""
    return [unit_property(unit, name) for name in ("UnitFileState", "ActiveState")]


def install():
    return run(code_blocks("INSTALLING.md", "From the package")[0])


def configure(line):
    run(f"echo '{line}' | sudo tee -a /etc/basalt/basalt.conf")


def wait_until_active():
    wait_until(lambda: state("basalt-server")[1] == "active")


def check_installation():
    assert install().endswith("PONG\n") and state("basalt-server") == ["enabled", "active"]
    assert "0 wrong" in run(*code_blocks("INSTALLING.md", "Changing the configuration"))
    run(*code_blocks("INSTALLING.md", "The sentinel's service"))
    assert redis.Redis(port=26379).ping()
    assert run(*code_blocks("INSTALLING.md", "Several instances")).endswith("PONG\n")
    run("sudo systemctl disable --now basalt-server@cache; sudo rm /etc/basalt/basalt-cache.conf")
    assert "basalt_version" in run(code_blocks("INSTALLING.md", "Redis's program names")[0] + "redis-server --version")


def check_restarts():
    """After a signal, and after the exit status 1."""
    for count, exits in (1, "no"), (2, "yes"):
        run(f"redis-cli -e CONFIG SET use-exit-on-panic {exits}; sudo systemctl kill --kill-who=main -s ABRT basalt-server")
        wait_until(lambda: unit_property("basalt-server", "NRestarts") == str(count) and state("basalt-server")[1] == "active")


def check_wrong_directory():
    """The unit's sandbox makes /srv read-only."""
    configure("dir /srv/basalt")
    run("sudo install -d -o basalt /srv/basalt; sudo systemctl restart basalt-server", status=1)
    wait_until(lambda: "Read-only file system" in run("sudo journalctl -n 20 -u basalt-server"))
    run("sudo sed -i '$d' /etc/basalt/basalt.conf; sudo systemctl start basalt-server")


def check_late_address():
    """Debian's redis-server.service gives up after five attempts, which take about a second."""
    configure("bind 127.0.0.1 192.0.2.1")
    run("sudo systemctl restart basalt-server", status=1)
    wait_until(lambda: int(unit_property("basalt-server", "NRestarts")) > 5, seconds=60)
    run("sudo ip address add 192.0.2.1/32 dev lo")
    wait_until_active()
    socket.create_connection(("192.0.2.1", 6379)).close()


def check_late_mount():
    run("""sudo mkdir /srv/late /run/systemd/system/basalt-server.service.d
        printf '[Service]\\nReadWritePaths=/srv/late/basalt\\n' | sudo tee /run/systemd/system/basalt-server.service.d/late.conf
        sudo systemctl daemon-reload""")
    configure("dir /srv/late/basalt")
    run("sudo systemctl restart basalt-server", status=1)
    run("sudo mount -t tmpfs none /srv/late; sudo install -d -o basalt /srv/late/basalt")
    wait_until_active()
    assert redis.Redis().save() and Path("/srv/late/basalt/dump.rdb").exists()


def check_late_port():
    run("sudo systemctl stop basalt-server")
    with socket.create_server(("127.0.0.1", 6379)):
        run("sudo systemctl start --no-block basalt-server")
        wait_until(lambda: "in use" in LOG.read_text())
    wait_until_active()


def check_damaged_snapshot():
    """Another attempt could start the server empty, in the middle of the repair."""
    run("sudo systemctl stop basalt-server; sudo truncate -s 20 /var/lib/basalt/dump.rdb; sudo systemctl start basalt-server", status=1)
    assert state("basalt-server")[1] == "failed"


def check_stop_that_cannot_save():
    """Like Debian's redis-server.service, the unit never kills a server that holds the only copy."""
    fill(redis.Redis(), "unsaved")
    run("sudo chmod u-w /var/lib/basalt; sudo systemctl stop --no-block basalt-server")
    wait_until(lambda: "can't exit" in LOG.read_text())
    assert unit_property("basalt-server", "TimeoutStopUSec") == "infinity"
    run("sudo chmod u+w /var/lib/basalt; redis-cli SHUTDOWN")
    wait_until(lambda: state("basalt-server")[1] == "inactive")
    run("sudo systemctl start basalt-server")
    assert holds(redis.Redis(), "unsaved")


def backup_steps():
    return [code_blocks("PERSISTENCE.md", "Backing up a snapshot")[0], code_blocks("PERSISTENCE.md", "Restoring a snapshot")[0],
            code_blocks("PERSISTENCE.md", "Backing up the AOF")[0], code_blocks("PERSISTENCE.md", "Restoring the AOF")[0]]


def check_backups():
    snapshot, restore_snapshot, archive, restore_archive = backup_steps()
    client = redis.Redis()

    def round_trip(backup, restore, name):
        fill(client, name)
        run(backup)
        assert (HOME / name).stat().st_uid == pwd.getpwnam(USER).pw_uid and (HOME / name).stat().st_mode & 0o77 == 0
        fill(client, "later")
        run(restore)
        assert holds(client, name)

    round_trip(snapshot, restore_snapshot, "backup.rdb")
    configure("appendonly yes")
    run("sudo systemctl restart basalt-server")
    round_trip(archive, restore_archive, "backup.tar.gz")
    round_trip(snapshot, restore_snapshot, "backup.rdb")


def start_with_aof():
    configure("appendonly yes")
    run("sudo systemctl restart basalt-server")
    fill(client := redis.Redis(), "live")
    return client


def check_undone_flushall():
    client = start_with_aof()
    for value in "flushall", "flushed":  # the first is only a value
        fill(client, value)
    run("redis-cli FLUSHALL")
    run(*code_blocks("PERSISTENCE.md", "Undoing a FLUSHALL"))
    assert holds(client, "flushed")


def check_useless_backups():
    """A restore from a missing or truncated file leaves the server alone."""
    _, restore_snapshot, _, restore_archive = backup_steps()
    client = start_with_aof()
    for files in "", "printf REDIS0011 >backup.rdb; touch backup.tar.gz":
        paste(f"cd $(mktemp -d)\n{files}\n{restore_snapshot}{restore_archive}")
        assert holds(client, "live")


def check_failed_backups():
    """They leave the previous one in place."""
    snapshot, _, archive, _ = backup_steps()
    client = start_with_aof()

    def keeps_previous(fault, commands):
        output = paste(f"cd $(mktemp -d); printf old | tee backup.rdb >backup.tar.gz\n{fault}\n{commands}cat backup.rdb backup.tar.gz >both; wc -c <both")
        return output.endswith("\n6\n")

    assert keeps_previous("sudo() { return 1; }", snapshot + archive)
    client.config_set("appendonly", "no")  # the directory stays, and grows stale
    assert keeps_previous("", archive)


def check_copy_without_a_guide():
    """What someone does who has read nothing: copy a snapshot under the server that the package has started, and restart it."""
    install()
    run("sudo install -m 600 backup.rdb /var/lib/basalt/dump.rdb; sudo systemctl restart basalt-server", status=1)
    wait_until(lambda: "chown" in run("sudo journalctl -n 20 -u basalt-server"))
    run("sudo chown basalt: /var/lib/basalt/dump.rdb; sudo systemctl start basalt-server")
    assert holds(redis.Redis(), "backup.rdb")


def check_tls():
    authority, certificate, enable, connect, close_plain_port = code_blocks("../SECURITY.md", "TLS")
    assert run(authority + certificate + enable + connect).endswith("PONG\n")
    assert run(close_plain_port) == "OK\nOK\n"
    (HOME / "client.py").write_text(*code_blocks("../SECURITY.md", "TLS", "python"))
    assert run("python3 client.py") == "True\n"
    run("openssl verify -x509_strict -CAfile ca.crt tls.crt; openssl x509 -checkend $((364 * 86400)) -in tls.crt; "
        "openssl x509 -checkend $((3649 * 86400)) -in ca.crt")

    run(certificate + code_blocks("../SECURITY.md", "Replacing certificates")[0])
    context = ssl.create_default_context(cafile=HOME / "ca.crt")
    context.load_cert_chain(HOME / "tls.crt", HOME / "tls.key")
    with context.wrap_socket(ssl.create_connection(("localhost", 6380)), server_hostname="localhost") as connection:
        assert connection.getpeercert(True) == ssl.PEM_cert_to_DER_cert((HOME / "tls.crt").read_text())


def start_redis(has_aof):
    """Debian's configuration, with a password, an ACL file that is named like the service, and a UNIX socket."""
    run(f"""sudo apt-get install redis-server
        echo 'user default on >{PASSWORD} ~* &* +@all\nuser app on >{PASSWORD} ~key:* +get' |
            sudo install -o redis -m 600 /dev/stdin /etc/redis/redis-server.acl
        printf '%s\\n' 'requirepass {PASSWORD}' 'aclfile /etc/redis/redis-server.acl' 'unixsocket /run/redis/redis-server.sock' \\
            'unixsocketperm 770' 'appendonly {"yes" if has_aof else "no"}' | sudo tee -a /etc/redis/redis.conf
        sudo systemctl enable redis-server; sudo systemctl restart redis-server""")


def check_port_in_use():
    start_redis(has_aof=False)
    output = install()
    assert "Address already in use" in output and "systemctl enable --now basalt-server" in output and "Could not execute" not in output
    assert state("basalt-server")[0] == "disabled"  # or the two would race for the port at the next boot
    run("sudo systemctl start basalt-server", status=1)
    assert state("basalt-server")[1] == "failed"  # another attempt could take the port while Redis restarts
    run("sudo systemctl stop redis-server; sudo systemctl start basalt-server")
    assert is_basalt(redis.Redis())


def check_stopped_redis():
    """It is still enabled, and will want the port at the next boot."""
    start_redis(has_aof=False)
    run("sudo systemctl stop redis-server")
    assert "NOT ENABLED: redis-server is" in paste(code_blocks("INSTALLING.md", "From the package")[0])
    assert state("basalt-server") == ["disabled", "inactive"] and state("redis-server") == ["enabled", "inactive"]
    run("sudo dpkg -i build/release/basalt_*.deb")  # like an upgrade
    assert state("basalt-server") == ["disabled", "inactive"]
    run("sudo systemctl disable redis-server; sudo systemctl enable --now basalt-server")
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
    run("cat /etc/basalt/basalt.conf || cat /var/lib/basalt/dump.rdb", status=1)
    run(f"sudo gpasswd -d {USER} basalt")
    assert client.acl_save() and client.config_rewrite() and "Ready to accept" in LOG.read_text()

    fill(client, "from Basalt")
    run(leave + (export_aof if has_aof else "") + start, REDISCLI_AUTH=PASSWORD)
    assert not is_basalt(client) and holds(client, "from Basalt") and client.save()
    assert state("basalt-server") == ["disabled", "inactive"] and state("redis-server") == ["enabled", "active"]


def check_migration_mistakes():
    """Redis keeps its data only in memory, and its directory is a link. The reader forgets the password, and repeats a step."""
    _, data = code_blocks("MIGRATION.md", "From Debian's Redis package")
    leave, _, _ = code_blocks("MIGRATION.md", "Back to Debian's Redis package")
    run("sudo install -d /srv/redis; sudo apt-get install redis-tools; sudo mv -T /var/lib/redis /srv/redis; sudo ln -s /srv/redis /var/lib")
    start_redis(has_aof=False)
    client = redis.Redis(password=PASSWORD)
    client.config_set("save", "")
    fill(client, "from Redis")
    install()
    configure(f"requirepass {PASSWORD}\nsave \"\"")
    paste(data)
    assert not is_basalt(client) and holds(client, "from Redis")
    run(data, REDISCLI_AUTH=PASSWORD)
    assert is_basalt(client) and holds(client, "from Redis") and Path("/srv/redis/dump.rdb").owner() == "redis"
    fill(client, "from Basalt")
    paste(data, REDISCLI_AUTH=PASSWORD)
    paste(leave)
    assert is_basalt(client) and holds(client, "from Basalt")


# Each starts without the packages and their data. The home directory stays.
SCENARIOS = {
    "installation and backups": [check_installation, check_restarts, check_wrong_directory, check_backups],
    "a copied snapshot, and TLS": [check_copy_without_a_guide, check_tls],
    "an undone FLUSHALL": [install, check_undone_flushall],
    "useless backups": [install, check_useless_backups],
    "failed backups": [install, check_failed_backups],
    "a late address and a late mount": [install, check_late_address, check_late_mount],
    "a late port and a damaged snapshot": [install, check_late_port, check_damaged_snapshot],
    "a stop that cannot save": [install, check_stop_that_cannot_save],
    "Redis has the port": [check_port_in_use],
    "Redis is enabled but stopped": [check_stopped_redis],
    "from Debian's Redis and back": [lambda: check_migration(has_aof=False)],
    "from Debian's Redis and back, with the AOF": [lambda: check_migration(has_aof=True)],
    "mistakes in the move from Redis": [check_migration_mistakes],
}


def booted():
    failed = []
    for title, checks in SCENARIOS.items():
        print(f"======== {title}", flush=True)
        try:
            for check in checks:
                check()
        except Exception:
            traceback.print_exc()
            subprocess.run("journalctl -n 15 -u basalt-server -u redis-server; tail /var/log/basalt/* /var/log/redis/*", shell=True, check=False)
            failed.append(title)
        paste("""sudo systemctl kill -s KILL basalt-server; sudo dpkg --purge basalt basalt-redis-compat redis-server redis-tools
            sudo rm -rf /etc/basalt /var/lib/basalt* /var/lib/redis.old /run/systemd/system/basalt-server.service.d""")
    print(f"FAILED: {failed}" if failed else "passed")


if __name__ == "__main__":
    {"prepare": prepare, "booted": booted}[sys.argv[1]]()
