"""The machine and the plan of a made-up benchmark run."""

MACHINE = {
    "cpus": 2,
    "cpu": "a processor",
    "memory_gib": 8,
    "kernel": "6.1",
    "python": "3.11",
    "build": "compiled",
    "commit": "abc",
    "etcd": "etcd Version: 3.4.23",
}
PLAN = {"seconds": 1, "rounds": 5, "keys": 1_000_000}
