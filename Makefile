# What a developer types. `make` alone lists the targets.
# Everything lands in .venv and .cache, both ignored by git; nothing is installed system-wide.

SHELL := bash
.SHELLFLAGS := -euo pipefail -c
.DEFAULT_GOAL := help
unexport PYTHONDONTWRITEBYTECODE  # a lab starts hundreds of agents: compiling ours each time is a quarter of that
MAKEFLAGS += --no-print-directory

VENV := .venv
BIN := $(VENV)/bin
# PYTHON=… overrides its choice.
FIND_PYTHON := packer/package/find-python

# packer/etcd pins one release of each line of etcd. Labs, the demo, chaos runs and benchmarks run ETCD_LINE.
GET_ETCD := tools/get_etcd
PRODUCTION_LINE := $(basename $(shell sed -n 's/^PINNED=//p' packer/install-etcd))
GIVEN_LINE := $(ETCD_LINE)
export ETCD_LINE ?= $(PRODUCTION_LINE)
NEEDS_LINUX = [ "$$(uname -s)" = Linux ] || \
	{ echo "The lab and the tests need Linux. docs/get-started/lab.md says how to get the lab in a container." >&2; exit 1; }
TOOLS := tools/prerequisites
export PATH := $(CURDIR)/.cache/go/bin:$(CURDIR)/.cache/tools/terraform/bin:$(CURDIR)/.cache/tools/tofu/bin:$(CURDIR)/.cache/tools/actionlint/bin:$(PATH)

PLANS := $(basename $(wildcard agent/cli/*/plan agent/cli/*/plan.py))
PURE := agent.model agent.decide agent.safety agent.loop.facts agent.summary.intake.last_known_members agent.cli.past.points \
	agent.cli.shared.http_gateway agent.cli.shared.unmanaged_members agent.declared_clients.declarations agent.declared_clients.plan \
	$(subst /,.,$(PLANS))
LOGIC := tests/model tests/decide tests/safety tests/telemetry tests/summary tests/declared_clients/test_declarations.py tests/declared_clients/test_plan.py \
	$(wildcard tests/cli/*/plan tests/cli/*/test_plan.py)
comma := ,
PROGRESS := tools/progress
STEP = @printf '\n== %s\n' "$(1)"

FIRST_TARGETS := demo lab test format ci release-check

.PHONY: help
help: ## list the targets
	@tools/list_targets $(MAKEFILE_LIST) $(FIRST_TARGETS)

.PHONY: setup
setup: $(VENV)/.ready ## create .venv with everything for tests and the lab

VENV_FITS = packer/package/made-by $(VENV) '$(or $(PYTHON),$(VENV)/bin/python)'
unfit-venv: # no such file exists, so what depends on it is out of date

$(VENV)/.ready: pyproject.toml requirements-dev.lock $(shell { $(VENV_FITS); } 2>/dev/null || echo unfit-venv)
	$(call STEP,setup: a virtual environment in $(VENV))
	@tools/set_up_venv $(VENV)
	@touch $@

.PHONY: tools
tools: ## install the programs that the suites need: Debian's packages (needs root), and conda-forge's with micromamba
	@$(TOOLS) install
	@.ci/install-go

.PHONY: etcd
etcd: ## fetch or build one etcd of each line, into .cache/etcd
	@$(NEEDS_LINUX)
	@$(GET_ETCD)

.PHONY: promtool
promtool: ## fetch Prometheus and promtool, for the tests of alerts and dashboard, into .cache/promtool
	@tools/get_from_apt prometheus

.PHONY: distribution-etcd
distribution-etcd: ## fetch the distribution's etcd, which is too old to be adopted, into .cache/distribution-etcd
	@tools/get_from_apt etcd

# The order of the tests and the examples that they draw: the same on every machine, so that what passed here passes there.
# `make test SEED=$RANDOM` draws others, and whatever pytest runs by itself does.
SEED := 1
DRAWN := --randomly-seed=$(SEED) --hypothesis-seed=$(SEED)

# An etcd on PATH is used unless ETCD_LINE is given. CHOOSE_ETCD sets the shell's $etcd.
PINNED := $(if $(GIVEN_LINE),--pinned)
CHOOSE_ETCD := etcd=$$(tools/choose_etcd path $(PINNED))

# Name it before `setup`, so that nothing is installed in vain.
.PHONY: one-etcd
one-etcd: ## find, fetch or build the one etcd that demo, lab and test need
	@$(NEEDS_LINUX)
	@tools/choose_etcd get $(PINNED)

# tests/README.md describes the tiers. Labs run with the printed IAM policy in force.
JOBS ?= 2
PYTEST = $(BIN)/python -m pytest $(DRAWN)
PARALLEL = LAB_ENFORCES_IAM=1 $(PYTEST) -n $(JOBS) --dist worksteal
QUIET := -q -o console_output_style=classic

.PHONY: test
test: one-etcd lint ## for every change: lint, types, the fast tests, and one cluster's life on real etcd
	$(call STEP,tests: a few minutes$(comma) and a dot for each hundred)
	@$(CHOOSE_ETCD); ONLY_ETCD=$$etcd $(PARALLEL) $(QUIET) --tier change

.PHONY: ci
ci: etcd setup promtool ## what .ci/run adds to `make test` on every push: coverage, properties, contracts, data safety
	@$(TOOLS) check ci
	$(call STEP,lint: shellcheck$(comma) gofmt and actionlint)
	@shellcheck packer/install-etcd packer/image/provision packer/image/check packer/image/check-base packer/image/drop-backports packer/image/*-ssm-agent .ci/* $$(find tools -type f -perm -u+x)
	@gofmt -d tests tools | { ! grep ''; }
	@actionlint .github/workflows/*.yml
	@$(MAKE) coverage
	$(call STEP,the other tests of a push)
	@$(PARALLEL) $(QUIET) --tier push $(LOGIC:%=--ignore=%)

.PHONY: coverage
coverage: setup ## the tests of the decision logic, which must cover every branch
	$(call STEP,coverage: every branch of the decision logic)
	@$(PARALLEL) $(QUIET) --tier change,push $(LOGIC) $(PURE:%=--cov=%) --cov-report=term --cov-fail-under=100

.PHONY: release-check
release-check: setup ## for a release: each feature, version and way of delivery once (needs root; SUITES='features chaos')
	@$(BIN)/python -m tools.suites $@ $(SUITES)

.PHONY: everything
everything: setup ## for the night: all that a push leaves out (many hours; needs root; SUITES='mutants features-1')
	@$(BIN)/python -m tools.suites $@ $(SUITES)

# tools/suites/plan.py sets these. They are not read from the environment, because some tests run `make` themselves.
SUITE := scenarios,features,versions
TIERS := push,release,night
SHARD :=
RESULTS :=
KEPT = $(RESULTS:%=--results=%)
PART = $(SHARD:%=--shard=%) $(KEPT)
CHOSEN = --tier=$(TIERS) $(PART)

.PHONY: suite
suite: etcd setup distribution-etcd awscli promtool ## the slower tests whose names match ONLY='tls or auth'; the release check and the night call it
	@$(TOOLS) check suite
	@PATH=$$PATH:$(CURDIR)/$(AWSCLI)/bin $(PARALLEL) --suite=$(SUITE) $(CHOSEN) -k '$(ONLY)'

.PHONY: lint
lint: setup ## ruff, the layers, and mypy --strict on the source
	$(call STEP,lint$(comma) layers and types)
	@$(BIN)/ruff check --quiet .
	@$(BIN)/ruff format --quiet --check .
	@said=$$($(BIN)/lint-imports --no-logo --cache-dir .cache/import-linter) || { echo "$$said"; exit 1; }
	@$(BIN)/mypy

.PHONY: format
format: setup ## let ruff format and fix what it safely can
	@$(BIN)/ruff check --fix-only --quiet .
	@$(BIN)/ruff format .
	@$(BIN)/ruff check .

.PHONY: demo
demo: one-etcd setup ## a cluster forms, loses its leader, grows, loses its majority: in the lab, with a timeline (ETCD_LINE=3.6)
	$(call STEP,demo: real etcd and an emulated AWS on this computer; about a minute$(comma) and Ctrl-C cleans up)
	@$(CHOOSE_ETCD); exec $(BIN)/etcd-asg-agent lab demo --etcd "$$etcd"
	@printf '\nNext: `make lab` starts a cluster that stays up, for you to break.\n'

.PHONY: lab
lab: one-etcd setup ## a cluster of three that stays up, with its status page and three things to try (ETCD_LINE=3.6)
	$(call STEP,lab: real etcd and an emulated AWS on this computer)
	@$(CHOOSE_ETCD); exec $(BIN)/etcd-asg-agent lab up --etcd "$$etcd"

.PHONY: docs
docs: setup ## the manual as a site, into dist/site; a broken link is an error
	@tools/build_site $(BIN)

.PHONY: outputs
outputs: setup ## run commands in the lab, and write what they print into the manual
	@$(GET_ETCD) $(ETCD_LINE)
	@$(BIN)/python -m tools.record_outputs
	@$(PYTEST) -q -s tests/end_to_end/test_tutorial.py

.PHONY: pictures
pictures: setup ## record the demo and the status page anew, for the README (needs Chromium)
	@$(GET_ETCD) $(ETCD_LINE)
	@$(BIN)/python -m tools.record_demo --etcd "$$($(GET_ETCD) --folder $(ETCD_LINE))/etcd"
	@PICTURES=.cache/pictures $(PYTEST) --suite=features -q tests/end_to_end/test_at_a_glance.py::test_a_member_is_lost
	@cp .cache/pictures/lost-1180-light.png docs/status-page.png

SEEDS ?= 1000
FIRST ?= 0

.PHONY: simulate
simulate: setup ## SEEDS=1000 FIRST=0 JOBS=2 STEPS=6 ALSO=: whole fleets in virtual time, each seed a walk through faults
	@$(BIN)/python -m tests.simulation --seeds $(SEEDS) --first $(FIRST) --jobs $(JOBS) $(STEPS:%=--steps %) $(if $(ALSO),--also $(ALSO)) $(KEPT)

.PHONY: chaos
chaos: setup ## real etcd broken in every way we know (CASE=name,name TIMES=3, RANDOM_MINUTES=60 SEED=7, ETCD_LINE=3.6)
	@$(TOOLS) check chaos
	@$(GET_ETCD) $(ETCD_LINE)
	@$(BIN)/python -m tools.chaos --case '$(CASE)' --times $(or $(TIMES),1) --random $(or $(RANDOM_MINUTES),0) --seed $(SEED) $(PART)

.PHONY: bad-day
bad-day: setup ## one lab, trouble after trouble: no leaks, no log floods (MINUTES=60, ONLY='s3-down hold'; needs root)
	@$(TOOLS) check bad-day
	@$(GET_ETCD) $(ETCD_LINE)
	@$(BIN)/python -m tools.chaos.bad_day --minutes $(or $(MINUTES),60) --only $(ONLY) $(KEPT)

PATRONI := .cache/tools/patroni

$(PATRONI)/.ready: tests/clients/requirements.lock | setup
	@rm -rf $(PATRONI)
	@$(PROGRESS) "installing Patroni" $(BIN)/python -m pip install --quiet --disable-pip-version-check --use-pep517 --no-deps \
		--require-hashes --target $(PATRONI) -r $<
	@touch $@

.PHONY: clients
clients: $(PATRONI)/.ready ## real Kubernetes and Patroni through each event, with the seconds without writes (ONLY='hung or upgrade'; needs root)
	@$(TOOLS) check clients
	@$(MAKE) etcd awscli
	@$(PYTEST) --randomly-dont-reorganize --suite=$@ $(CHOSEN) tests/clients -k '$(ONLY)'

.PHONY: arm64
arm64: setup ## the arm64 package and etcd under qemu: a mixed cluster, a refresh and two recoveries (needs root; minutes)
	@$(TOOLS) check arm64
	@$(GET_ETCD) $(ETCD_LINE)
	@tools/unpack_arm64 .cache/arm64 $(ETCD_LINE)
	@LAB_ENFORCES_IAM=1 $(PYTEST) --suite=$@ $(CHOSEN) tests/arm64

.PHONY: packages
packages: ## .deb, .rpm and etcd for each processor, into dist/packages (PACKAGES='--target deb --arch amd64' ETCD_LINE=3.6)
	@packer/package/build $(ETCD_LINE:%=--etcd %) $(PACKAGES)

TAG :=

.PHONY: release
release: ## wheel, sdist, packages, SBOMs, etcd and SHA256SUMS, into dist/release (PACKAGES as above; TAG=vX.Y.Z checks version and changelog)
	@packer/package/release $(if $(TAG),--tag "$$TAG") --etcd $(PRODUCTION_LINE) $(PACKAGES)

.PHONY: stored-data
stored-data: etcd setup ## run a release in the lab, and save what it stores as the tests' fixtures (RELEASE=X.Y.Z; needs root)
	@$(BIN)/python -m tools.stored_data --jobs $(JOBS) $(RELEASE)

# Each Debian has a folder. Its tree holds what the package depends on, and so no Python; the tests copy it.
# Only they run without a network.
DELIVERY := .cache/delivery
DELIVERY_ARCH = $(shell dpkg --print-architecture)
TREE := systemd,systemd-sysv,dbus,polkitd,iproute2,procps,ca-certificates,tzdata,libsqlite3-0
# Only the night's tests compare builds and images with each other.
COMPARES = $(findstring night,$(TIERS))

.PHONY: delivery
delivery: setup ## the built packages and images on a booted Debian 13 and 12 (needs root; ONLY=debian13)
	@$(TOOLS) check delivery
	@$(GET_ETCD) $(ETCD_LINE)
	@$(MAKE) awscli
	@[ -x $(DELIVERY)/packer/usr/bin/packer ] || { mkdir -p $(DELIVERY) && cd $(DELIVERY) && \
		apt-get -q -o APT::Sandbox::User=root download packer >/dev/null && dpkg -x packer_*.deb packer && rm packer_*.deb; }
	@for into in $(DELIVERY)/packages/one $(if $(COMPARES),$(DELIVERY)/packages/two); do rm -rf $$into; \
		packer/package/build --target deb --arch $(DELIVERY_ARCH) --etcd $(ETCD_LINE) --into $$into; done
	@$(MAKE) delivery-image TARGET=debian13 CODENAME=trixie
	@$(MAKE) delivery-image TARGET=debian12 CODENAME=bookworm
	@$(BIN)/python -m tests.delivery.released_etcd
	@$(if $(COMPARES),$(BIN)/python -m tests.delivery.other_builds $(DELIVERY_ARCH))
	@unshare --net sh -ec 'ip link set lo up; exec "$$@"' sh $(PYTEST) --suite=$@ $(CHOSEN) tests/delivery -k '$(ONLY)'

OF_TARGET = $(DELIVERY)/$(TARGET)

.PHONY: delivery-image
delivery-image: ## one Debian's tree and image; `make delivery` calls it (TARGET=debian13 CODENAME=trixie)
	@[ "$$(cat $(OF_TARGET)/tree.packages 2>/dev/null)" = $(TREE) ] || { mkdir -p $(OF_TARGET) && rm -rf $(OF_TARGET)/tree* && \
		mmdebstrap --quiet --variant=minbase --include=$(TREE) $(CODENAME) $(OF_TARGET)/tree && \
		echo $(TREE) >$(OF_TARGET)/tree.packages; }
	@$(BIN)/python -m tests.delivery.provisioned $(TARGET) $(if $(COMPARES),,--once)

# A folder with only `aws`, for PATH: its own also has a Python and an OpenSSL.
AWSCLI := .cache/awscli

.PHONY: awscli
awscli: ## fetch AWS CLI 2 for the pages' commands and the benchmarks, into .cache/awscli (needs micromamba)
	@$(TOOLS) check awscli
	@mkdir -p $(AWSCLI)/bin && ln -sf ../../tools/aws/bin/aws $(AWSCLI)/bin/aws

.PHONY: bench
bench: setup ## how fast it forms, replaces and recovers, and what it costs (hours; ONLY='replacing idle', ETCD_LINE=3.6)
	@$(GET_ETCD) $(ETCD_LINE)
	@$(MAKE) awscli
	@$(BIN)/python -m tools.bench $(ONLY)

.PHONY: mutants
mutants: setup ## the agent made wrong on purpose, one rule at a time: each time a check must break (JOBS=2)
	@$(MAKE) etcd
	@$(BIN)/python -m compileall -q agent lab tests # once, and not in every trial
	@$(BIN)/python -m tools.mutants --jobs $(JOBS) $(PART)

CHECKOV := .cache/checkov

.PHONY: checkov
checkov: $(CHECKOV)/.ready ## install the scanner of the Terraform modules, into .cache/checkov

$(CHECKOV)/.ready: tests/delivery/checkov.lock
	@rm -rf $(CHECKOV) && "$$($(FIND_PYTHON))" -m venv $(CHECKOV)
	@$(PROGRESS) "installing checkov" $(CHECKOV)/bin/python -m pip install --quiet --disable-pip-version-check --use-pep517 --no-deps \
		--no-compile --require-hashes -r $<
	@touch $@

.PHONY: terraform
terraform: setup promtool checkov ## the Terraform example, the trial, the production page and aws-check against the emulated AWS, and checkov (minutes)
	@$(TOOLS) check terraform
	@$(GET_ETCD) $(ETCD_LINE)
	@$(MAKE) awscli
	@$(PYTEST) --suite=$@ $(CHOSEN) tests/delivery

.PHONY: aws-check
aws-check: setup ## the Terraform example on a real AWS account, and away again: asks before it spends money (CHECK=--help)
	@$(BIN)/python -m tools.aws_check $(CHECK)

.PHONY: audit
audit: ## look up the locked dependencies in PyPI's list of known vulnerabilities
	@tools/audit_locks

.PHONY: lock
lock: ## resolve the dependencies anew (needs uv); lock files carry hashes and no addresses
	@tools/update_locks

.PHONY: proto
proto: ## generate the messages of agent/etcd/wire.proto anew, in an environment of its own
	@"$$($(FIND_PYTHON))" -m venv --clear .cache/proto
	@.cache/proto/bin/pip install --quiet --disable-pip-version-check --no-deps --require-hashes -r tools/proto.lock
	@PATH=$(CURDIR)/.cache/proto/bin:$$PATH python -m grpc_tools.protoc -I. --python_out=. --mypy_out=. agent/etcd/wire.proto

.PHONY: clean
clean: ## remove .venv, caches and everything else that can be made again
	@[ -z "$(wildcard .cache/aws-check/check-*)" ] || \
		{ echo "an AWS check left something that costs money, and .cache has its state: first make aws-check CHECK=--clean"; exit 1; }
	@rm -rf .venv .cache build dist .hypothesis .mypy_cache .pytest_cache .ruff_cache *.egg-info
	@find . -name __pycache__ -type d -prune -exec rm -rf {} +
