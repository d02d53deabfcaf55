#!/bin/bash
# `make locks`: locks the newest versions of everything that goes into the package.
# Python and OpenSSL stay within the series that common.sh sets.
. tools/package/common.sh

# The build string excludes the free-threaded Python. The old sysroot keeps the compiled modules
# from needing the build machine's glibc.
create -p "$tools" "python=$py.*=*_cp${py/./}" "openssl=$openssl.*" \
    pip patchelf gcc_linux-64=14 sysroot_linux-64=2.17
# Wheels contain C libraries and Rust crates without their licences. conda-forge's builds have them.
create -p "$work/licences" --no-deps libcrc32c libuv yaml zlib-ng bcrypt cryptography pydantic-core
resolve() {
    pip install --dry-run --ignore-installed --target "$work/none" "${wheels[@]}" \
        --report "$work/report.json" "$@" >&2
    records lock-pip "$work/report.json"
}

records lock-conda "$tools" >"$work/conda.txt"
"$tools/bin/python" "$here/support.py" "$work/conda.txt" "$(date +%F)"
records lock-conda "$work/licences" >"$work/licences.txt"
records requirements pyproject.toml >"$work/requirements"
# tzdata is for hosts without time zones.
resolve -r "$work/requirements" tzdata >"$work/runtime.txt"
resolve setuptools 'mypy<3' types-PyYAML types-protobuf >"$work/build.txt"
cp "$work"/{conda,licences,runtime,build}.txt "$locks"
echo "Review and commit the changes in $locks."
