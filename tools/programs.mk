# What `make qualify` and `make soak` need besides Debian's packages. It is all unpacked in build/.

PROGRAMS := build/programs
CONDA := micromamba create -qy --override-channels -c conda-forge -p
WITH_PROGRAMS := PATH="$(abspath $(REFERENCE)):$(abspath $(PROGRAMS))/bin:$$PATH" \
    NODE_PATH="$(abspath $(PROGRAMS))/node_modules"

.PHONY: programs
programs: $(REFERENCE)/etcd $(PROGRAMS)/bin/helm $(PROGRAMS)/node_modules $(VERSIONS:%=$(PROGRAMS)/bin/python%)
	.ci/install all

$(REFERENCE)/etcd:
	$(MAKE) reference

build/prometheus/promtool:
	tests/harness/fetch_prometheus.sh $(@D)

# Only the named programs go on the PATH, because an environment also has its own `openssl`.
$(PROGRAMS)/bin/helm:
	$(CONDA) $(abspath $(PROGRAMS))/conda kubernetes-helm nodejs=26
	mkdir -p $(@D) && ln -sf ../conda/bin/node ../conda/bin/npm ../conda/bin/helm $(@D)

$(PROGRAMS)/node_modules: $(PROGRAMS)/bin/helm
	$(WITH_PROGRAMS) npm install --silent --no-save --prefix $(PROGRAMS) @grpc/grpc-js
	@touch $@

$(PROGRAMS)/bin/python%:
	python=$$(tools/get_python.sh "$(CURDIR)/.venv-python" $*) && mkdir -p $(@D) && \
	    ln -sf "$$("$$python" -c 'import sys; print(sys.executable)')" $@

# For the fuzzer of certificates. The other tests use Debian's Go, which fits Debian's etcd client.
$(PROGRAMS)/go/bin/go:
	$(CONDA) $(abspath $(PROGRAMS))/go go-nocgo=1.26
