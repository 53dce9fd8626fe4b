"""Runs fio, which must be on PATH."""

import json
import shutil
import subprocess


def run(path, cpu, *args):
    if not shutil.which("fio"):
        raise SystemExit("fio is not on PATH")
    argv = ["fio", "--name=bench", f"--filename={path}", f"--cpus_allowed={cpu}", "--direct=1", "--output-format=json", *args]
    done = subprocess.run(argv, capture_output=True, text=True, check=False)
    if done.returncode != 0:
        raise SystemExit(f"{done.stderr[-1000:]}\n{' '.join(argv)}")
    return json.loads(done.stdout)["jobs"][0]


def create(path, cpu, megabytes):
    """Writes the whole file, because a read of an unwritten block does not reach the device."""
    run(path, cpu, "--rw=write", "--bs=1m", f"--size={megabytes}m", "--end_fsync=1")


def random_reads(path, cpu, seconds):
    """Direct reads of 4 KiB in batches of 32: about the least CPU time that a read can take."""
    job = run(path, cpu, "--rw=randread", "--bs=4k", "--ioengine=io_uring", "--iodepth=32", "--iodepth_batch_submit=32",
              "--iodepth_batch_complete_max=32", "--randrepeat=0", "--time_based", f"--runtime={seconds}")  # fmt: skip
    busy_us = (job["usr_cpu"] + job["sys_cpu"]) / 100 * job["job_runtime"] * 1e3
    return {"cpu_us": busy_us / job["read"]["total_ios"], "rate": job["read"]["iops"]}
