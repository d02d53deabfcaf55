#!/bin/sh
# Usage: get_python.sh FOLDER VERSION...
#
# Prints the path of a Python that has the venv module, and is not older than the first version.
# If the PATH has none, it installs the last version from conda-forge into FOLDER, without root.
set -eu
folder=$1
shift
oldest=$1
newest_first=
for newest; do
    newest_first="$newest $newest_first"
done

# py-rattler, which downloads Python, runs on nothing older.
DOWNLOADER_OLDEST=3.10

# The real path also works for other users and in other directories, unlike one of pyenv's shims.
PROBE='import ensurepip, os, sys
if sys.version_info < tuple(map(int, sys.argv[1].split("."))):
    sys.exit(1)
print(os.path.realpath(sys.executable))'

exit_if_suitable() {
    if "$@" -c "$PROBE" "$oldest" 2>/dev/null; then
        exit 0
    fi
}

exit_if_suitable python3
for version in $newest_first; do
    # Without the variable, pyenv offers only the version in .python-version.
    exit_if_suitable env PYENV_VERSION="$version" "python$version"
done
exit_if_suitable "$folder/bin/python3"

work=$(mktemp -d "$folder.XXXXXX")
trap 'rm -rf "$work"' EXIT
trap 'exit 1' HUP INT TERM

make_venv() {
    # Outside the checkout, pyenv does not insist on the version in .python-version.
    (cd / && "$1" -c "$PROBE" "$DOWNLOADER_OLDEST" && "$1" -m venv "$work") >/dev/null 2>&1
}

# On RHEL 9, python3 stays at 3.9, and a newer one has its version in its name.
if ! { make_venv python3 || make_venv python3.13 || make_venv python3.12 ||
    make_venv python3.11 || make_venv python3.10; }; then
    echo "etcdpy needs Python $oldest or newer." >&2
    echo "To download it, Python $DOWNLOADER_OLDEST or newer with venv is enough." >&2
    echo "On Debian and Ubuntu, run: apt-get install python3-venv" >&2
    echo "On RHEL 9, run: dnf install python3.12" >&2
    echo "For another way, see docs/start/install.md#get-python" >&2
    exit 1
fi

echo "No Python $oldest or newer with venv is on the PATH." >&2
echo "Downloading Python $newest from conda-forge into $folder" >&2
INSTALL='import asyncio, sys
import rattler

async def install(version, target, final_target, cache):
    digits = version.replace(".", "")
    builds = f"python {version}.* *_cp{digits}"  # not the free-threaded one
    gateway = rattler.Gateway(cache_dir=cache)
    system = rattler.VirtualPackage.detect()
    records = await rattler.solve(["conda-forge"], [builds], gateway, virtual_packages=system)
    await rattler.install(
        records, target, cache, show_progress=False, alternative_target_prefix=final_target
    )

asyncio.run(install(*sys.argv[1:]))'
# py-rattler is the conda project's own installer.
if ! "$work/bin/pip" install --quiet --disable-pip-version-check 'py-rattler>=0.30,<0.31' >&2 ||
    ! "$work/bin/python" -c "$INSTALL" "$newest" "$work/python" "$folder" "$work/cache" >&2; then
    echo "The download failed. Try again, or see docs/start/install.md#get-python" >&2
    exit 1
fi

# Trust the system's CAs, and not the list that comes with this Python.
for bundle in /etc/ssl/certs/ca-certificates.crt /etc/pki/tls/certs/ca-bundle.crt; do
    if [ -e "$bundle" ]; then
        ln -sf "$bundle" "$work/python/ssl/cert.pem"
    fi
done
# The folder appears only when it is complete, so an interrupted download is repeated.
rm -rf "$folder"
mv "$work/python" "$folder"
echo "$folder/bin/python3"
