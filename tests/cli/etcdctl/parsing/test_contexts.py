"""Named cluster contexts: explicit settings override a context, which overrides the defaults."""

from pathlib import Path

import pytest

from tests.cli.etcdctl.in_process import run
from tests.harness.ports import free_port

FILE = """\
prod:
  endpoints: one.invalid:1,two.invalid:1
  command-timeout: 0s
other: {endpoints: three.invalid:1}
wrong: {prefix: "1"}
"""


@pytest.mark.parametrize(
    ("args", "variables", "code", "shown"),
    [
        ("--context prod", {}, 1, "ETCDCTL_ENDPOINTS=[one.invalid:1,two.invalid:1]"),
        ("", {"CONTEXT": "prod"}, 1, "ETCDCTL_ENDPOINTS=[one.invalid:1,two.invalid:1]"),
        ("", {"CONTEXT": "prod", "ENDPOINTS": "x"}, 2, "ETCDCTL_ENDPOINTS=[x]"),
        (
            "--context prod",
            {"ENDPOINTS": "x"},
            1,
            "ETCDCTL_ENDPOINTS=[one.invalid:1,two.invalid:1]",
        ),
        ("--context prod", {"CONTEXT": "other"}, 1, "[one.invalid:1,two.invalid:1]"),
        ("--context prod --endpoints x", {}, 2, "ETCDCTL_ENDPOINTS=[x]"),
        ("--context none", {}, 128, "has no context none; available: prod, other, wrong"),
        ("--context wrong", {}, 128, "prefix must be a global flag"),
    ],
)
def test_settings_are_applied_in_order_of_precedence(
    args: str, variables: dict[str, str], code: int, shown: str, tmp_path: Path
) -> None:
    (tmp_path / "etcdctl").mkdir()
    (tmp_path / "etcdctl" / "contexts.yml").write_text(FILE)
    environment = {f"ETCDCTL_{name}": text for name, text in variables.items()}
    environment["XDG_CONFIG_HOME"] = str(tmp_path)
    done, _, err = run(["get", "k", "--debug", *args.split()], environment, b"", "/")
    assert (done, shown in err.decode()) == (code, True), err


@pytest.mark.parametrize(
    ("variables", "shown"),
    [
        ({"ETCDCTL_USER": "root:hunter:2"}, "ETCDCTL_USER=root:****\n"),
        ({"ETCDCTL_USER": "root", "ETCDCTL_PASSWORD": "hunter"}, "ETCDCTL_PASSWORD=****\n"),
    ],
)
def test_debug_masks_the_password(variables: dict[str, str], shown: str) -> None:
    flags = [f"--endpoints=127.0.0.1:{free_port()}", "--dial-timeout=1ms", "--command-timeout=1ms"]
    err = run(["get", "k", "--debug", *flags], variables, b"", "/")[2].decode()
    assert (shown in err, "hunter" in err) == (True, False)


def test_v2_commands_and_flags_get_a_hint() -> None:
    assert b"in v3: put" in run(["set", "a", "b"], {}, b"", "/")[2]
    flags = [f"--endpoints=127.0.0.1:{free_port()}", "--recursive"]
    assert b"in v3: --prefix" in run(["get", "a", *flags], {}, b"", "/")[2]


def test_a_value_that_looks_like_a_flag_is_explained() -> None:
    assert b"starts with a dash must come after --" in run(["put", "a", "-x"], {}, b"", "/")[2]
