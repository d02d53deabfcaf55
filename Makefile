# Each target makes the virtual environment that it needs and needs nothing else but Python.
#
#   make run                        a member on 127.0.0.1:2379, data in ./default.etcd
#   make cluster                    three members, as the Procfile says, on 2379, 22379 and 32379
#   make run ARGS='--name a'        the same with flags
#   make test ARGS='tests/tree -x'  some of the tests
#   make test PYTHON=python3.13     all of them on another Python
#   make simulate SEEDS=10000 TIME=600  so many seeds, but none begun after so many seconds
#   make simulate ARGS='--seed 42 --trace'
#   make bench COMPILED=1           run, test, soak or bench with the hot modules compiled (setup.py)
#   make reference                  etcd 3.5 from Debian sid, for tests and benchmarks to compare with
#   make docs                       the manual as a website with search, in build/site
#   make wheel                      wheels in dist/ for each Python on the PATH, compiled; run uses them

PYTHON ?= python3
# Tests wait for servers more than half of the time: two of them for each core.
JOBS ?= $(shell echo $$(( $$(nproc) * 2 )))
ARGS ?=
# How many times the usual number of examples the soak gives to each property test.
SOAK_EXAMPLES ?= 20

# For a PYTHON of another version than that of `.venv` there is an environment of its own.
version_of = $(shell $(1) -c 'import sys; print("%d.%d" % sys.version_info[:2])' 2>/dev/null)
FIRST_VERSION = $(call version_of,.venv/bin/python)
VENV := .venv
ifneq ($(origin PYTHON),file)
VERSION := $(call version_of,$(PYTHON))
VENV := .venv$(if $(filter-out $(VERSION),$(FIRST_VERSION)),-$(VERSION))
endif
# Versions that `make test` looks for beside the one of `.venv`, and the suites that it runs on them:
# those where Python's own parts matter most, in less than half a minute.
VERSIONS := 3.11 3.12 3.13 3.14
QUICK := tests/base tests/proxy/gateway tests/run tests/settings tests/startup tests/tls tests/test_cli.py
BIN := $(VENV)/bin
RUN_STAMP := $(VENV)/.ready-to-run
DEV_STAMP := $(VENV)/.ready-to-develop
ACCEPT_STAMP := $(VENV)/.ready-to-accept
WHEEL_STAMP := $(VENV)/.ready-to-wrap
PYTEST := $(BIN)/python -m pytest
# Without COMPILED the recipes run here; with it in a copy that has the compiled modules beside the
# sources of all others.  Its style is not looked at again.
COPY := build/compiled
ifdef COMPILED
BUILT := $(COPY)/.ready
IN := cp -rfT tests $(COPY)/tests && cp -rfT benchmarks $(COPY)/benchmarks && cd $(COPY) && \
    PYTHONPATH=$(abspath $(COPY))
PYTEST += --ignore tests/style
endif

# Members are run from this Python's wheel, where one was built and no source has changed since.
TAG := cp$(subst .,,$(call version_of,$(BIN)/python))
WHEEL := $(shell ls -t dist/*-$(TAG)-*.whl 2>/dev/null | head -n 1)
CHANGED = $(shell find etcdpy -name '*.py' -newer $(WHEEL))
UNPACKED := build/wheel-$(TAG)
RUN_FROM := $(if $(COMPILED),$(COPY),$(if $(WHEEL),$(if $(CHANGED),,$(UNPACKED))))
RUN_PATH := $(if $(RUN_FROM),export PYTHONPATH="$(abspath $(RUN_FROM))";)

# What is built here is built once and run often: see setup.py.
export ETCDPY_COMPILE_LEVEL ?= 1

# Tests and benchmarks start members hundreds of times: without kept bytecode each start would compile
# all sources, whatever the shell that `make` was called from wishes.
unexport PYTHONDONTWRITEBYTECODE

# The real etcd that `make reference` unpacks takes precedence over an installed one.
REFERENCE := build/reference
test quick bench soak acceptance: export PATH := $(abspath $(REFERENCE)):$(PATH)

.PHONY: run cluster test others quick check bench soak acceptance simulate mutants wheel clean
.PHONY: reference docs

run: $(RUN_STAMP) $(RUN_FROM:%=%/.ready)
	@echo 'for etcdctl in another shell: export PATH="$(abspath $(BIN)):$$PATH"'
	@$(RUN_PATH) exec $(BIN)/etcdpy $(ARGS)

# One member's end is not the others'; Ctrl-C ends all.
cluster: $(RUN_STAMP) $(RUN_FROM:%=%/.ready)
	@$(RUN_PATH) PATH="$(abspath $(BIN)):$$PATH"; members=; \
	trap 'kill $$members 2>/dev/null; wait; exit 0' INT TERM; \
	while IFS= read -r line; do \
	    case $$line in '#'*) continue;; esac; name=$${line%%:*}; \
	    eval "$${line#*: } >>$$name.log 2>&1 &"; members="$$members $$!"; \
	    echo "$$name has process id $$! and writes to $$name.log"; \
	done <Procfile; \
	wait

test: $(DEV_STAMP) $(BUILT)
	$(IN) $(PYTEST) -n $(JOBS) --dist worksteal -m "not soak and not acceptance" $(ARGS)
	@$(if $(ARGS)$(COMPILED)$(filter-out file,$(origin PYTHON)),,$(MAKE) --no-print-directory others)

# The quick suites on every other Python that is on the PATH; where there is none, nothing.
others:
	@for version in $(filter-out $(FIRST_VERSION),$(VERSIONS)); do \
	    ! python$$version -c 'import ensurepip, venv' 2>/dev/null || \
	    $(MAKE) --no-print-directory quick PYTHON=python$$version || exit 1; \
	done

quick: $(DEV_STAMP)
	$(PYTEST) -n $(JOBS) --dist worksteal -m "not soak and not live" $(QUICK)

reference:
	tests/harness/fetch_etcd.sh $(REFERENCE)

check: $(DEV_STAMP) docs
	$(BIN)/ruff format --check .
	$(BIN)/ruff check .
	$(BIN)/mypy
	$(BIN)/lint-imports

# Fails on a broken link or anchor. Do not add --quiet, which disables that check.
docs: $(DEV_STAMP)
	$(BIN)/mkdocs build

bench: $(DEV_STAMP) $(BUILT)
	$(IN) $(BIN)/python -m benchmarks $(ARGS)

# Hours of what `make test` does in minutes: more rounds, more seeds, more examples.
# ETCDPY_SOAK_S is how many seconds of faults the clusters get, 1800 by default.
soak: $(DEV_STAMP) $(BUILT)
	$(IN) $(PYTEST) -n $(JOBS) --dist worksteal -m soak $(ARGS)
	$(IN) ETCDPY_SOAK_EXAMPLES=$(SOAK_EXAMPLES) $(PYTEST) -n $(JOBS) -m "not soak" tests/tree tests/mvcc $(ARGS)

# One after the other: the times on etcdpy and on the real etcd are compared.  About 25 minutes.
acceptance: $(ACCEPT_STAMP)
	$(PYTEST) -m acceptance tests/acceptance $(ARGS)

simulate: $(DEV_STAMP)
	$(BIN)/python -m tests.simulation --processes $$(nproc) \
	    $(if $(SEEDS),--seeds $(SEEDS)) $(if $(TIME),--time $(TIME)) $(ARGS)

# Sabotage core, pump, store and keys, one defect at a time, and show what notices each.
mutants: $(DEV_STAMP)
	$(BIN)/python -m tests.simulation.mutants $(ARGS)

# Who installs one of these needs no compiler.  auditwheel finds out which systems it runs on, refuses
# one that runs on none but this, and names it after them.  It is dated as its sources were read.
wheel: $(WHEEL_STAMP)
	rm -rf build/wheels && mkdir -p build/wheels && touch build/wheels/began
	ETCDPY_COMPILE=1 $(BIN)/pip wheel --quiet --no-deps --wheel-dir build/wheels .
	PATH="$(abspath $(BIN)):$$PATH" $(BIN)/auditwheel repair --wheel-dir dist build/wheels/*.whl
	find dist -name '*.whl' -newer build/wheels/began -exec touch -r build/wheels/began {} +
	@$(if $(filter-out file,$(origin PYTHON)),,for version in $(filter-out $(FIRST_VERSION),$(VERSIONS)); do \
	    ! python$$version -c 'import ensurepip, venv' 2>/dev/null || \
	    $(MAKE) --no-print-directory wheel PYTHON=python$$version || exit 1; \
	done)

$(UNPACKED)/.ready: $(WHEEL)
	rm -rf $(UNPACKED) && $(BIN)/python -m zipfile --extract $(WHEEL) $(UNPACKED)
	@touch $@

$(COPY)/.ready: $(DEV_STAMP) setup.py $(shell find etcdpy -name '*.py')
	rm -rf $(COPY) && mkdir -p $(COPY)
	cp -r etcdpy docs pyproject.toml setup.py README.md LICENSE config.example.yml Procfile Makefile \
	    $(COPY) && ln -s ../../$(VENV) $(COPY)/$(VENV)
	cd $(COPY) && ETCDPY_COMPILE=1 $(BIN)/python setup.py --quiet build_ext --inplace
	touch $@

clean:
	rm -rf .venv .venv-* build dist *.egg-info .mypy_cache .ruff_cache .pytest_cache .hypothesis
	rm -rf .import_linter_cache .coverage*
	find etcdpy tests benchmarks -name __pycache__ -type d -prune -exec rm -rf {} +

$(VENV)/bin/python:
	@$(PYTHON) -c 'import sys; sys.exit(sys.version_info < (3, 11))' || \
	    { echo "etcdpy needs Python 3.11 or newer: make PYTHON=python3.11 ..." >&2; exit 1; }
	@$(PYTHON) -c 'import ensurepip, venv' 2>/dev/null || \
	    { echo "$(PYTHON) has no venv module; on Debian: apt-get install python3-venv" >&2; exit 1; }
	$(PYTHON) -m venv $(VENV)

$(RUN_STAMP): pyproject.toml $(VENV)/bin/python
	$(BIN)/pip install --quiet --disable-pip-version-check --editable .
	@touch $@

# Most modules of these tools are never imported; the others are compiled when they are.
$(DEV_STAMP): pyproject.toml $(VENV)/bin/python
	$(BIN)/pip install --quiet --disable-pip-version-check --no-compile --editable '.[dev]'
	@touch $@ $(RUN_STAMP)

$(ACCEPT_STAMP): $(DEV_STAMP)
	$(BIN)/pip install --quiet --disable-pip-version-check --editable '.[dev,acceptance]'
	@touch $@

$(WHEEL_STAMP): pyproject.toml $(VENV)/bin/python
	$(BIN)/pip install --quiet --disable-pip-version-check 'auditwheel>=6' 'patchelf>=0.17'
	@touch $@
