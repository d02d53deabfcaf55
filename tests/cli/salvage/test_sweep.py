"""Whatever is damaged, a salvage writes a file, and its report explains every difference."""

import os
import random
from pathlib import Path

import pytest

from etcdpy.base.levels import V3_ALARMS
from tests.cli.salvage import workload
from tests.cli.salvage.checking import Contents, salvage
from tests.cli.salvage.workload import Original, split_log
from tests.integration.storage.damage import Damage

pytestmark = pytest.mark.slow

Capture = pytest.CaptureFixture[str]
KINDS = ("*.segment", "*.snapshot", "*.versions", "*.index", "etcdpy.*", "log.end")


def zero_sector(path: Path, source: random.Random) -> None:
    offset = source.randrange(path.stat().st_size) // 512 * 512
    print(f"zero {path} at offset {offset}")
    with path.open("r+b") as file:
        os.pwrite(file.fileno(), bytes(min(512, path.stat().st_size - offset)), offset)


def sweep(original: Original, tmp_path: Path, seeds: range, capsys: Capture) -> None:
    for seed in seeds:
        capsys.readouterr()  # a failure shows only its own damage
        print(f"seed {seed}")
        source = random.Random(seed)
        directory = original.copy(tmp_path)
        split_log(directory, keeps_all=source.randrange(3) == 0)
        for _ in range(source.choice((1, 1, 2, 4))):
            paths = sorted(directory.rglob(source.choice(KINDS)))
            paths = [path for path in paths if any(path.read_bytes())]
            chosen = paths if source.randrange(6) == 0 else source.sample(paths, min(1, len(paths)))
            inflict = source.choice(
                [zero_sector, Damage.FLIP.apply, *(one.apply for one in Damage)]
            )
            for path in chosen:
                inflict(path, source)
        outcome = salvage(directory, tmp_path / "salvaged.db", "--assume-no-auth")
        assert outcome.code in (0, 1), outcome.text
        outcome.check(original.contents, Contents.of_file(outcome.path))
        outcome.path.unlink()


def test_the_report_is_accurate_for_random_damage(
    original: Original, tmp_path: Path, capsys: Capture
) -> None:
    sweep(original, tmp_path, range(25), capsys)


@pytest.mark.soak
@pytest.mark.parametrize("seed", range(2, 6))
@pytest.mark.parametrize("old_level", [0, V3_ALARMS])
def test_the_report_is_accurate_for_other_histories(
    tmp_path: Path, seed: int, old_level: int, capsys: Capture
) -> None:
    original = workload.create(tmp_path / "member", seed, 200 + 13 * seed, old_level)
    sweep(original, tmp_path, range(1000 * seed, 1000 * seed + 250), capsys)
