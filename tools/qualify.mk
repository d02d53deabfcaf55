# `make qualify`: what a release must pass. docs/internals/releasing.md describes it.
#
# Each step is a file in build/qualify, which is written when the step has passed. It depends on
# lists of the committed files that it reads, so a step is repeated only if one of those changes.

QUALIFY := build/qualify
STEPS := files simulator checkout-tests package-tests installations kubernetes patroni faults clients \
    old-data compare
VERSION_NOW = $(shell sed -n 's/^__version__ = "\(.*\)"/\1/p' etcdpy/base/versions.py)
FIRST_SEED ?= $(shell shuf --input-range=100000-999999999 --head-count=1)

$(QUALIFY)/%: SHELL := bash
PASSED = echo "$(@F): passed on $$(git rev-parse --short HEAD) in $$(( (SECONDS + 30) / 60 )) minutes" >$@
STRICT_PYTEST := -m pytest --dist worksteal --strict-skips=release
IN_CHECKOUT := $(WITH_PROGRAMS) $(BIN)/python
# A copy of the checkout with the package's modules, Python and libraries.
TESTED := $(QUALIFY)/package
ON_PACKAGE := cd $(TESTED) && $(WITH_PROGRAMS) PYTHONPATH=$$PWD .venv/bin/python
RUN_TOGETHER = $(MAKE) --no-print-directory --keep-going --output-sync=target --jobs

# The steps on one line run side by side. All in one line would starve each other.
.PHONY: qualify
qualify: $(DEV_STAMP) programs
	@test -z "$$(git status --porcelain)" || { echo 'commit or remove your changes first' >&2; exit 1; }
	$(RUN_TOGETHER) $(addprefix $(QUALIFY)/,files simulator checkout-tests)
	$(RUN_TOGETHER) $(addprefix $(QUALIFY)/,package-tests)
	$(RUN_TOGETHER) $(addprefix $(QUALIFY)/,installations kubernetes patroni)
	$(RUN_TOGETHER) $(addprefix $(QUALIFY)/,faults clients old-data)
	$(RUN_TOGETHER) $(addprefix $(QUALIFY)/,compare)
	@cat $(STEPS:%=$(QUALIFY)/%)
	@echo "Tag $$(cat $(QUALIFY)/commit), from which the files in dist/ were built."

# ---- inputs

# No test imports a test module, so a step depends on the helpers and on its own tests only.
CODE := etcdpy etcdpy_pytest examples pyproject.toml setup.py tools/package
TEST_HELPERS := tests ':(exclude,glob)tests/**/test_*.py'
NOT_SHIPPED := .ci .github CONTRIBUTING.md benchmarks docs/internals tests tools/*.mk tools/compatible \
    tools/copy_for_tests.py
SHIPPED := . $(NOT_SHIPPED:%=':!%')

KUBERNETES_TESTS := $(patsubst %,tests/acceptance/test_%.py,deploy kubeadm kubernetes lost_disks undo)
PATRONI_TESTS := $(patsubst %,tests/acceptance/test_%.py,patroni v2_migration)
CLIENT_TESTS := $(patsubst %,tests/acceptance/test_%.py,\
    clients http2_clients live_migration node_etcd reverse_proxies web_servers)
FAULT_TESTS := $(patsubst %,tests/integration/%.py,faults/test_faults faults/test_durability \
    faults/test_python_clients storage/test_faults disaster/test_restores disaster/test_target_faults)
INSTALLATION_TESTS := tests/deploy tests/packaging/test_wheel.py
ARCHIVE_TESTS := tests/integration/upgrade/test_archives.py
ALL_TESTS := tests
BENCHMARKS := benchmarks
COMPATIBLE := tools/compatible

# inputs/NAME lists the files of the variable NAME with their hashes. It is rewritten only if they differ.
inputs = $(addprefix $(QUALIFY)/inputs/,$(1))
.PHONY: always
.PRECIOUS: $(QUALIFY)/inputs/%
$(QUALIFY)/inputs/%: always
	@mkdir -p $(@D) && files=$$(git ls-files --stage -- $($*)) && \
	    { cmp --silent $@ <<<"$$files" || cat >$@ <<<"$$files"; }

# ---- steps

$(QUALIFY)/files: $(call inputs,SHIPPED)
	$(WITH_PROGRAMS) $(MAKE) release VERSION=$(VERSION_NOW) FORMATS='tar deb rpm' && \
	    git rev-parse HEAD >$(QUALIFY)/commit && $(PASSED)

$(TESTED)/.ready: $(QUALIFY)/files $(call inputs,ALL_TESTS BENCHMARKS) tools/copy_for_tests.py
	$(BIN)/python -m tools.copy_for_tests dist/etcdpy-$(VERSION_NOW)-*.tar.gz $(TESTED)
	@touch $@

# One process, because the compiler has the other core.
$(QUALIFY)/simulator: $(call inputs,CODE TEST_HELPERS)
	$(IN_CHECKOUT) -m tests.simulation.whole --first $(FIRST_SEED) --enumerate --time 900 && $(PASSED)

# These folders test the checkout, or need its pure Python. CI has run all but their heavy tests.
CHECKOUT_FOLDERS := $(addprefix tests/,deploy packaging simulation style)
$(QUALIFY)/checkout-tests: $(call inputs,CODE ALL_TESTS)
	$(IN_CHECKOUT) $(STRICT_PYTEST) -m heavy $(CHECKOUT_FOLDERS) && \
	    $(IN_CHECKOUT) $(STRICT_PYTEST) -m 'heavy and interpreted' && $(PASSED)

$(QUALIFY)/package-tests: $(call inputs,CODE ALL_TESTS) | $(TESTED)/.ready
	(export ETCDPY_SEED=0 GOMAXPROCS=1; $(ON_PACKAGE) $(STRICT_PYTEST) -n $(JOBS) -m '$(NO_CAMPAIGNS)' \
	    $(CHECKOUT_FOLDERS:%=--ignore=%)) && $(PASSED)

$(QUALIFY)/installations: $(QUALIFY)/files $(call inputs,TEST_HELPERS INSTALLATION_TESTS)
	ETCDPY_DIST=dist $(IN_CHECKOUT) $(STRICT_PYTEST) -n 2 $(INSTALLATION_TESTS) && $(PASSED)

# The cases on the real etcd only confirm the expectations, so `make soak` has them.
ACCEPT := $(ON_PACKAGE) $(STRICT_PYTEST) -m 'acceptance and not live'

$(QUALIFY)/kubernetes: $(call inputs,CODE TEST_HELPERS KUBERNETES_TESTS) | $(TESTED)/.ready
	($(ACCEPT) $(KUBERNETES_TESTS)) && $(PASSED)

$(QUALIFY)/patroni: $(call inputs,CODE TEST_HELPERS PATRONI_TESTS) | $(TESTED)/.ready
	($(ACCEPT) -n 2 $(PATRONI_TESTS)) && $(PASSED)

$(QUALIFY)/clients: $(call inputs,CODE TEST_HELPERS CLIENT_TESTS) | $(TESTED)/.ready
	($(ACCEPT) $(CLIENT_TESTS)) && $(PASSED)

# Each campaign starts new rounds for three minutes.
$(QUALIFY)/faults: $(call inputs,CODE TEST_HELPERS FAULT_TESTS) | $(TESTED)/.ready
	(export ETCDPY_SOAK_S=180 ETCDPY_SOAK_ROUNDS=60; \
	    $(ON_PACKAGE) $(STRICT_PYTEST) -n 3 -m soak $(FAULT_TESTS)) && $(PASSED)

$(QUALIFY)/old-data: $(call inputs,CODE ALL_TESTS COMPATIBLE) | $(TESTED)/.ready
	($(ON_PACKAGE) $(STRICT_PYTEST) -m soak $(ARCHIVE_TESTS)) && $(MAKE) compatible JOBS=2 && $(PASSED)

# It runs alone, because it compares times.
$(QUALIFY)/compare: $(call inputs,CODE BENCHMARKS)
	$(IN_CHECKOUT) -m benchmarks.compare --minutes=8 && $(PASSED)
