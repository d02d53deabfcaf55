# `make soak`: the campaigns, and the tests that neither CI nor the qualification runs. Each part is
# a job of the weekly GitHub workflow. docs/internals/testing.md describes them.

SOAK_PARTS := server integration commands other properties simulators fuzzers acceptance versions systemd
#: The factor for the number of random cases in the models of the tree and of v3.
SOAK_EXAMPLES ?= 20
SOAK_PYTHON := $(WITH_PROGRAMS) $(BIN)/python
# Campaigns wait less than other tests of processes, so two workers keep a core busy.
SOAK_PYTEST = $(SOAK_PYTHON) -m pytest -n $$(( $(JOBS) * 2 / 3 )) --dist worksteal --hypothesis-profile=soak
SOAK_TESTS = $(SOAK_PYTEST) --strict-skips=release -m soak

SERVER_FOLDERS := tests/server tests/store
COMMAND_FOLDERS := tests/cli tests/client
CERTIFICATE_FUZZER := tests/http/tls/test_fuzz.py

.PHONY: soak $(SOAK_PARTS:%=soak-%)
soak: $(SOAK_PARTS:%=soak-%)
$(SOAK_PARTS:%=soak-%): $(DEV_STAMP) programs

soak-server: build/prometheus/promtool
	$(SOAK_TESTS) $(SERVER_FOLDERS) $(ARGS)

soak-integration:
	$(SOAK_TESTS) tests/integration $(ARGS)

soak-commands:
	$(SOAK_TESTS) $(COMMAND_FOLDERS) $(ARGS)

# Whatever no other part names, so that a new folder is never left out.
soak-other:
	$(SOAK_TESTS) $(ARGS) \
	    $(addprefix --ignore=,$(SERVER_FOLDERS) tests/integration $(COMMAND_FOLDERS) $(CERTIFICATE_FUZZER))

soak-properties:
	$(SOAK_PYTEST) -m 'hypothesis and not soak' $(ARGS)
	ETCDPY_SOAK_EXAMPLES=$(SOAK_EXAMPLES) $(SOAK_PYTEST) -m 'not soak' tests/tree tests/mvcc $(ARGS)

soak-simulators:
	$(MAKE) simulate-cores SEEDS=100 ARGS='--first $(FIRST_SEED)'
	$(MAKE) simulate SEEDS=12 ARGS='--first $(FIRST_SEED) --lasting'
	$(MAKE) mutants ARGS=
	$(SOAK_PYTHON) -m tests.integration.undo --first $(FIRST_SEED) --time 600

soak-fuzzers: $(PROGRAMS)/go/bin/go
	$(BIN)/pip install --quiet --disable-pip-version-check --editable '.[fuzz]'
	$(SOAK_PYTHON) -m tests.fuzz --seed $(FIRST_SEED) --time 1200
	export PATH="$(abspath $(PROGRAMS))/go/bin:$$PATH"; ETCDPY_SOAK_S=60 $(SOAK_TESTS) $(CERTIFICATE_FUZZER)

soak-acceptance: $(ACCEPT_STAMP)
	$(SOAK_PYTHON) -m pytest --strict-skips=release -m acceptance tests/acceptance $(ARGS)

# CI has pure Python on the oldest version, and compares with etcd 3.5.
soak-versions:
	$(MAKE) test-all PYTHON=$(PROGRAMS)/bin/python$(lastword $(VERSIONS))
	$(MAKE) test-all REFERENCE=none ARGS="-m '(live or needs) and not etcd_3_4 and $(NO_CAMPAIGNS)'"

soak-systemd:
	tests/deploy/first_week.sh .
	tests/deploy/second_year.sh .
	tests/deploy/restart.sh .
