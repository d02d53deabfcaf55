"""The flag names and feature gates of etcd 3.6 set what their experimental flags set."""

import pytest

from etcdpy.base.errors import ConfigError
from etcdpy.server.settings.definitions import flag_to_env
from etcdpy.server.settings.renamed import GATES, NEW_NAMES, RENAMED
from tests.harness.process import Kind, Member
from tests.server.settings.reading import from_file, from_flags

VALUES = {"duration": "7s", "number": "7", "boolean": "true", "text": "seven"}


@pytest.mark.parametrize("flag", RENAMED)
def test_a_new_name_sets_the_same_or_warns_once(flag, tmp_path, caplog):
    setting = NEW_NAMES[flag]
    value = VALUES[setting.value_type.name]
    expected = from_flags(f"--experimental-{flag}={value}")
    caplog.clear()
    assert from_flags(f"--{flag}={value}") == expected
    assert caplog.text.count(f'"--{flag}" has no effect') == (0 if expected else 1)
    assert from_flags(**{flag_to_env(flag): value}) == expected
    nested = setting.key.replace(".", ":\n  ")
    assert from_file(tmp_path, f"{nested}: {value}") == expected


@pytest.mark.parametrize("name", GATES)
def test_a_gate_sets_its_flag_or_warns_once(name, tmp_path, caplog):
    needed = ["--feature-gates=LeaseCheckpoint=true"] * (name == "LeaseCheckpointPersist")
    expected = (
        from_flags(*needed, f"--{GATES[name].flag}")
        if GATES[name].flag
        else {"feature_gates": (f"{name}=true",)}
    )
    caplog.clear()
    assert from_flags(*needed, f"--feature-gates={name}=true") == expected
    assert caplog.text.count(f'"{name}" has no effect') == (0 if expected else 1)
    text = "LeaseCheckpoint=true, " * len(needed) + f"{name}=true"
    assert from_flags(ETCD_FEATURE_GATES=text) == expected
    assert from_file(tmp_path, f"feature-gates: {text}") == expected


def test_a_stage_sets_the_gates_that_are_not_named():
    assert from_flags("--feature-gates=CompactHashCheck=false,AllAlpha=true") == {
        "experimental_compact_hash_check_enabled": False,
        "experimental_initial_corrupt_check": True,
        "experimental_enable_lease_checkpoint": True,
        "experimental_enable_lease_checkpoint_persist": True,
        "feature_gates": ("PriorityRequest=true", "SetMemberLocalAddr=true"),
    }


@pytest.mark.parametrize(
    ("gates", "reason"),
    [
        ("Foo=true", "unrecognized feature gate: Foo"),
        ("X", "missing bool value for X"),
        ("X=x", 'invalid value of X=x, err: strconv.ParseBool: parsing "x": invalid syntax'),
    ],
)
def test_a_malformed_gate_is_rejected_with_etcds_message(gates, reason, tmp_path):
    with pytest.raises(ConfigError) as raised:
        from_flags(f"--feature-gates={gates}")
    assert str(raised.value) == f'invalid value "{gates}" for flag -feature-gates: {reason}'
    assert raised.value.exit_code == 2
    with pytest.raises(ConfigError, match=f"line 1: .*{reason}"):
        from_file(tmp_path, f"feature-gates: {gates}")


@pytest.mark.parametrize(
    ("flags", "message"),
    [
        (
            "--experimental-corrupt-check-time=1s --corrupt-check-time=1s",
            "cannot set --experimental-corrupt-check-time and --corrupt-check-time at the same"
            " time, please use --corrupt-check-time only",
        ),
        (
            "--experimental-initial-corrupt-check --feature-gates=InitialCorruptCheck=true",
            "cannot specify both flags: --experimental-initial-corrupt-check=true and"
            " --feature-gates=InitialCorruptCheck=true at the same time, please just use"
            " --feature-gates=InitialCorruptCheck=true",
        ),
        (
            "--feature-gates=LeaseCheckpointPersist=true",
            "enabling feature gate LeaseCheckpointPersist requires enabling feature gate"
            " LeaseCheckpoint",
        ),
    ],
)
def test_settings_that_conflict_are_rejected_with_etcds_message(flags, message):
    with pytest.raises(ConfigError) as raised:
        from_flags(*flags.split())
    assert (str(raised.value), raised.value.exit_code) == (message, 1)


def test_a_member_starts_with_the_new_flags_of_kubeadms_manifest(tmp_path):
    flags = ("--feature-gates=InitialCorruptCheck=true", "--watch-progress-notify-interval=5s")
    with Member(Kind.ETCDPY, tmp_path, *flags) as member:
        member.start()
        assert [member.request("GET", path).status for path in ("/livez", "/readyz")] == [200, 200]
