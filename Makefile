# `make help` lists the usual targets. All use the tools of the active environment:
#     python -m pip install -e . --group dev

PYTHON ?= python
# How long what runs for a while does so.
SECONDS ?= 60

# What a release must pass besides .ci/run, the quickest first. Each is a target of its own, too.
RELEASE_CHECKS = fuzz-bolt fuzz tck randomized writes restricted simulate life installations \
	conformance macos regression mutations slow

.PHONY: help verify lint fix lock reference site test release-check release libraries referee nemesis \
	soak churn bad-neighbours hosts maintenance power-loss kubernetes manifests screenshots bench bench-functions \
	$(RELEASE_CHECKS)

help:
	@sed -n 's/^\([a-z-]*\):.*## /\1\t/p' Makefile | expand -t 16

verify: lint  ## lint, and run the quick tier of the tests without its cluster; changes nothing
	$(PYTHON) -m pytest -q -n 3 --tier=quick -m "not cluster"

lint:  ## check format, lint rules, types, imports, dead code and the repository's shape
	$(PYTHON) -m ruff format --check .
	$(PYTHON) -m ruff check .
	$(PYTHON) -m tests.project.assignments
	$(PYTHON) -m mypy
	lint-imports
	$(PYTHON) -m tests.project.dead_code
	$(PYTHON) -m pytest -q tests/project/shape/test_*.py

fix:  ## format the code, and repair what the linter can
	$(PYTHON) -m ruff check --fix .
	$(PYTHON) -m ruff format .

# `make lock UPGRADE=` changes only the versions that pyproject.toml no longer allows.
UPGRADE ?= --upgrade
lock:  ## pin the newest releases in .ci/requirements.lock, from which CI installs
	echo . | $(PYTHON) -m uv pip compile --quiet --universal --no-annotate --group dev $(UPGRADE) \
		--no-emit-package rayft --custom-compile-command 'make lock' --output-file .ci/requirements.lock -

reference:  ## generate the manual's pages on commands, functions, metrics, the Python API and error codes
	$(PYTHON) -m tests.project.manual.reference

site:  ## build the manual as a site with search, in build/site
	mkdir -p build/pages
	$(PYTHON) -m mkdocs build --config-file docs/mkdocs.yml

test:  ## run the quick and the extended tier, as CI does, with real clusters
	$(PYTHON) -m pytest -q -n 3 -m "not slow"

# The README's tests on Linux, under an imitation of macOS (tests/support/macos). As there, a process may open
# 256 files, and TMPDIR has 48 characters and leads through a link. TESTS: arguments for pytest.
TESTS ?= -n 3
macos:
	top=$$(mktemp -d /tmp/macos-XXXXXXXXXXXXXXXXXXXXXXXXXXXXXXX) && trap 'rm -rf $$top' EXIT && \
	mkdir -p $$top/private/var/T && ln -s private/var $$top/var && ulimit -S -n 256 && \
	TMPDIR=$$top/var/T/ PYTHONPATH=$(CURDIR)/tests/support/macos $(PYTHON) -m pytest -q --assert=plain $(TESTS)

slow: libraries  ## run the tests that CI leaves out
	# What some examples want besides.
	$(PYTHON) -m pip install -q build ipykernel 'ray[serve]' onnxruntime 'tokenizers>=1' huggingface_hub
	$(PYTHON) -m pip install -q s3fs 'moto[s3]' flask flask-cors 'ladybug==0.22.*'
	LIBRARIES=$(LIBRARIES) $(PYTHON) -m pytest -m slow

# Libraries that tests/system/cluster/test_libraries.py runs on Rayft, in an environment of their own.
LIBRARIES ?= $(CURDIR)/build/libraries
libraries:
	$(PYTHON) -m venv $(LIBRARIES)
	$(LIBRARIES)/bin/pip install -q uv  # pip tries versions for many minutes
	$(LIBRARIES)/bin/uv pip install -q --python $(LIBRARIES)/bin/python langchain-neo4j \
		langchain-memgraph neo4j-graphrag llama-index-graph-stores-neo4j graphiti-core lightrag-hku
	$(LIBRARIES)/bin/uv venv -q --python $(LIBRARIES)/bin/python $(LIBRARIES)/mcp
	$(LIBRARIES)/bin/uv pip install -q --python $(LIBRARIES)/mcp/bin/python mcp-neo4j-cypher
	$(LIBRARIES)/bin/uv venv -q --python $(LIBRARIES)/bin/python $(LIBRARIES)/cognee
	$(LIBRARIES)/bin/uv pip install -q --python $(LIBRARIES)/cognee/bin/python 'cognee[neo4j]'
	for major in 1 2; do \
		$(PYTHON) -m venv $(LIBRARIES)/graphdatascience-$$major && $(LIBRARIES)/bin/uv pip install -q \
			--python $(LIBRARIES)/graphdatascience-$$major/bin/python "graphdatascience==$$major.*" || exit 1; \
	done
	cp tests/system/cluster/libraries/package.json $(LIBRARIES)
	npm install --loglevel=error --engine-strict --no-audit --no-fund --prefix $(LIBRARIES)
	rm -rf $(LIBRARIES)/java
	! command -v mvn || mvn -q -B -f tests/system/cluster/libraries/pom.xml \
		enforcer:enforce dependency:copy-dependencies -DoutputDirectory=$(LIBRARIES)/java

installations:  ## a seeded history on three servers with different installations, from seed FIRST
	.ci/installations build/installations $(FIRST)

randomized: SECONDS = 600
randomized:  ## compare answers under randomized thresholds and states of the storage, for SECONDS from seed FIRST
	$(PYTHON) -m tests.queries.randomized --seconds $(SECONDS) --first $(FIRST)

# Every way to write with every way to read, beside `CYPHER optimizer=off`. PART=1/8 takes an eighth.
PART ?= 1/1
writes:
	$(PYTHON) -m tests.queries.differential.writes --part $(PART)

regression:  ## compare answers, CPU time and waits with the last release
	$(PYTHON) -m tests.queries.regression

# Random transactions with random privileges, beside an administrator's without the hidden data.
restricted:
	$(PYTHON) -m tests.queries.differential.restricted --seeds 500
	$(PYTHON) -m tests.queries.differential.restricted_history --seeds 500

# The whole TCK, by the operators and by generated functions.
tck:
	$(PYTHON) -m tests.queries.tck
	$(PYTHON) -m tests.queries.tck --generated

# The same statements on Rayft and on Neo4j. NEO4J: the address of one whose graph may be replaced.
NEO4J ?=
# VALUES: how many statements of a few hundred texts, with parameters; STATEMENTS: how many others.
STATEMENTS ?= 5000
VALUES ?= 100000
SEED ?= 1
referee:
	$(PYTHON) -m tests.queries.referee --neo4j "$(NEO4J)" --seed $(SEED) --statements $(STATEMENTS) \
	    --values $(VALUES)

# Spoiled statements, and the property-based tests with many new examples.
fuzz:
	$(PYTHON) -m tests.queries.fuzz --count 100000
	$(PYTHON) -m pytest -q -n $(JOBS) -m "hypothesis and not slow" --hypothesis-profile=fuzz --timeout=1800 \
		-p no:tests.support.sampling

# What no driver would say to a gateway, for SECONDS.
fuzz-bolt:
	$(PYTHON) -m tests.queries.fuzz.bolt --seconds $(SECONDS)

# Every scenario with every driver, and the table in bolt/README.md.
TABLE ?= --table
conformance:
	$(PYTHON) -m tests.system.conformance $(TABLE)

# The whole server over a simulated network, disk and clock. SEEDS: how many; FIRST: the first one.
SEEDS ?= 200
FIRST ?= 0
JOBS ?= 2
simulate:
	@$(PYTHON) -m tests.servers.simulation --seeds $(SEEDS) --first $(FIRST) --jobs $(JOBS) $(WITNESS)

# All features together against a plain model, for SEEDS lives of a cluster.
life:
	$(PYTHON) -m tests.servers.life --seeds $(SEEDS) --first $(FIRST)

# Known bugs, put in one at a time: the simulator must find each within 200 seeds, and so must
# the test of a whole life find its own.
mutations:
	$(PYTHON) -m tests.servers.simulation.mutations --seeds 200
	$(PYTHON) -m tests.servers.life.mutations

# Real processes, real faults: every workload with every fault. As root, faults of networks too.
nemesis:
	$(PYTHON) -m tests.system.nemesis --all --seconds $(SECONDS)

# One cluster at work for hours: does it keep what it holds within bounds?
HOURS ?= 7
soak: churn
	$(PYTHON) -m tests.system.nemesis.soak --hours $(HOURS)

# Everything that can be replaced is, at a constant size: does a cluster grow or slow down with age?
churn:
	$(PYTHON) -m tests.system.nemesis.churn --hours $(HOURS)

# Small clients beside clients that ask too much, under a cap on memory: does any server suffer?
NODES ?= 1000000
CAP_MIB ?= 2000
CHURN_SECONDS ?= 3600
bad-neighbours:
	$(PYTHON) -m tests.system.nemesis.bad_neighbours --nodes $(NODES) --cap-mib $(CAP_MIB) \
	    --churn-seconds $(CHURN_SECONDS)

# Whole hosts, made of namespaces, lose power, cables and processes under load. Root; hours for all.
FAULTS ?= leader-power leader-cable server raylet
hosts:
	$(PYTHON) -m tests.system.hosts $(FAULTS)

# The recipes of docs/guides/maintenance.md on such hosts, with the longest pause of writes in each.
maintenance:
	$(PYTHON) -m pytest -q -s -p tests.support.no_skips -m slow tests/system/hosts/test_maintenance.py

# Cuts that lose unsynced data, on ext4 on a loop device. Needs root.
power-loss: CUTS = 20
power-loss:
	RAYFT_TEST_POWER_CUTS=$(CUTS) $(PYTHON) -m pytest -q -s -p tests.support.no_skips -m slow \
		tests/system/nemesis/test_power_loss.py

# The commands of docs/guides/containers.md on running pods, with the longest pause of writes in each step. Root.
# Needs podman, runc, mmdebstrap and micromamba, and from conda-forge etcd and kubernetes-server, -client and -helm.
kubernetes:
	$(PYTHON) -m pip install -q 'moto[s3]' flask flask-cors
	$(PYTHON) -m pytest -q -s -p tests.support.no_skips -m slow tests/system/kubernetes

manifests:  ## generate examples/kubernetes*.yaml from the Helm chart; needs helm
	$(PYTHON) -m tests.system.kubernetes.manifests

# Each view of the web page with 3,500 nodes, in both themes and at three widths: build/screenshots/.
screenshots:
	$(PYTHON) -m tests.servers.gateway.screenshots

bench:  ## measure writes, reads and failover for docs/performance.md
	$(PYTHON) benchmarks/load.py
	$(PYTHON) benchmarks/failover.py

bench-functions:  ## time every Cypher function at two sizes, and list the slowest first
	$(PYTHON) benchmarks/functions.py

# A check that has passed on this commit leaves a file, and does not run again.
# No check may change the checkout, so none writes its table.
PASSED = build/release/$(shell git rev-parse HEAD)
release-check:  ## run the long checks that a release needs; resumes after the last one that passed
	@test -z "$$(git status --porcelain)" || { echo "commit your changes first" >&2; exit 1; }
	@mkdir -p $(PASSED)
	@for check in $(RELEASE_CHECKS); do \
		test -e $(PASSED)/$$check || { $(MAKE) $$check TABLE= && touch $(PASSED)/$$check; } || exit 1; \
	done

release: release-check  ## build a wheel and a source package in dist/, check them, and tag the commit
	.ci/package
	git tag --annotate --message "Release $$(cat build/package/version)" "v$$(cat build/package/version)"
