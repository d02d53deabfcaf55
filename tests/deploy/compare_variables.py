"""Compares our reading of random files with systemd's. `restart.sh` runs it on a machine."""

import random
import subprocess
from pathlib import Path

from etcdpy.cli.init import unit_files, variables

PIECES = ["\nV_A=", "\n V_B = ", "\r\nV_C\t=", "\nexport V_D=", "\n#", "\n;", *"ab  \t\n\\\"'$#=`"]
WORDS = ["V_E=a", '"V_E=a b"', "V_F='a \"b'c", r"V_F=a\x20\s\\", "V_G=%S/%N%%", "\\\n# a\n", "V_A="]
SETTINGS = Path("/etc/compared.env")
UNIT = Path("/run/systemd/system/compared.service")
OUTPUT = Path("/run/compared.out")


def ask_systemd():
    subprocess.run(["systemctl", "start", UNIT.name], check=True)
    return variables.parse_environment(OUTPUT.read_bytes())


def select(environment):
    return {name: value for name, value in environment.items() if name.startswith("V_")}


def main():
    generator = random.Random(1)
    for number in range(200):
        if number % 20 == 0:
            words = " ".join(generator.choices(WORDS, k=5))
            unit = (
                "[Unit]\nStartLimitIntervalSec=0\n[Service]\nType=oneshot\n"
                f"ExecStart=env -0\nStandardOutput=truncate:{OUTPUT}\n"
                f"EnvironmentFile={SETTINGS}\nEnvironment = {words} V_H=1\n"
            )
            UNIT.write_text(unit.replace("%N", "etcdpy"))
            subprocess.run(["systemctl", "daemon-reload"], check=True)
        text = "".join(generator.choices(PIECES, k=30))
        SETTINGS.write_bytes(text.encode())
        ours = select(unit_files.read_environment(unit, {}))
        theirs = select(ask_systemd())
        assert ours == theirs, (unit, text, ours, theirs)
    print("same")


if __name__ == "__main__":
    main()
