# weave: `make help` lists the targets.
SHELL := bash
GO ?= go
BIN := bin/weave
GOFUMPT := mvdan.cc/gofumpt@v0.12.0
STATICCHECK := honnef.co/go/tools/cmd/staticcheck@v0.8.2
NFPM := github.com/goreleaser/nfpm/v2/cmd/nfpm@v2.49.1
# The number of the release is in internal/api/version.go. VERSION on the command line replaces it.
VERSION :=
MODULE := $(shell $(GO) list -m)
LDFLAGS := -s -w $(if $(VERSION),-X $(MODULE)/internal/api.Version=$(VERSION))
# All targets compile with the same flags, so that they share Go's build cache.
export CGO_ENABLED := 0
export GOFLAGS := $(shell $(GO) env GOFLAGS) -trimpath

.PHONY: all build install uninstall packages image plugin demo pictures test lint bench bench-counted sim soak fuzz clean help

all: build

build: ## the static binary bin/weave
	@[ -e $(BIN) ] || echo "Building weave. The first build takes minutes …" >&2
	$(GO) build -ldflags '$(LDFLAGS)' -o $(BIN) ./cmd/weave

install: build ## weave with its units, completion and manual below PREFIX (/usr/local), or in a root file system DESTDIR
	@GO=$(GO) scripts/stage.sh $(BIN) bin/install
	@DESTDIR=$(DESTDIR) PREFIX=$(PREFIX) bin/install/install.sh install

uninstall: ## stop weave and remove it; configuration and state stay, unless PURGE=yes
	@GO=$(GO) scripts/stage.sh /dev/null bin/install
	@DESTDIR=$(DESTDIR) PREFIX=$(PREFIX) bin/install/install.sh $(if $(PURGE),purge,uninstall)

packages: ## .deb, .rpm, archive, OCI image and Kubernetes manifest, in dist/ (ALL=yes: for amd64 and arm64; REGISTRY: of the image)
	@GO=$(GO) NFPM=$(NFPM) scripts/packages.sh

image: ## OCI image for amd64 and arm64, dist/weave.oci.tar, which packaging/kubernetes/weave.yaml runs
	@GO=$(GO) scripts/image.sh

plugin: ## Docker's managed plugin for a swarm, for amd64 and arm64: directories in dist/plugin
	@GO=$(GO) scripts/plugin.sh

demo: build ## three hosts on this machine: join, names, encryption, a relay and a policy, in half a minute
	@$(GO) build -o bin/demo ./netns-tests/demo
	@WEAVE_BIN=$(BIN) bin/demo

pictures: build ## the pictures of the page in docs/, from four hosts with traffic (the font is Inter, if installed)
	@scripts/tools.sh nft chromium-headless-shell
	WEAVE_BIN=$(CURDIR)/$(BIN) $(GO) test -count=1 -run '^TestPageOfAShop$$' ./netns-tests -pictures $(CURDIR)/docs

test: ## the quick units and host tests; or others: AREA=kube, AREA="docker race", AREA=slow, AREA=repeats (RUN=TestAddon selects)
	@GO=$(GO) NFPM=$(NFPM) scripts/test.sh $(AREA)

lint: ## gofumpt, go vet, staticcheck, stylecheck, and the linters of shell, Python and JavaScript
	@GO=$(GO) GOFUMPT=$(GOFUMPT) STATICCHECK=$(STATICCHECK) scripts/lint.sh

bench: build ## weave beside other tunnels; writes docs/reference/benchmarks.md, or takes BENCH="flags"
	@scripts/tools.sh nft iperf3
	-@scripts/tools.sh tincd fastd
	$(GO) build -C bench -o ../bin/bench/wireguard-go ./wireguard
	$(GO) build -C bench -o ../bin/bench/ . ./relay
	-$(GO) build -C bench/nebula -o $(CURDIR)/bin/bench/ github.com/slackhq/nebula/cmd/nebula github.com/slackhq/nebula/cmd/nebula-cert
	WEAVE_BIN=$(BIN) bin/bench/bench $(or $(BENCH),-write docs/reference/benchmarks.md)

bench-counted: build ## the encrypted kernel paths, by instructions in QEMU (KERNEL=stable, 6.12 or testing)
	@GO=$(GO) WEAVE_BIN=$(BIN) scripts/bench-counted.sh $(or $(KERNEL),6.12)

sim: ## 10 to 1,000 simulated peers, some ten minutes; writes docs/reference/benchmarks.md (SIM="-peers 3000": more than an hour)
	$(GO) run ./internal/testing/sim/report -write docs/reference/benchmarks.md $(SIM)

soak: build ## ten minutes of trouble for six hosts (SOAK="-for 1h -hosts 8")
	@scripts/tools.sh nft ip
	WEAVE_BIN=$(BIN) $(GO) run ./netns-tests/soak $(SOAK)

fuzz: ## property tests with new seeds, then each fuzz target for FUZZTIME (10s)
	@GO=$(GO) scripts/fuzz.sh $(or $(FUZZTIME),10s)

clean: ## what make made
	rm -rf bin dist

help: ## this list
	@awk -F ':.*## ' '/^[a-z-]+:.*## / { printf "  make %-14s %s\n", $$1, $$2 }' $(MAKEFILE_LIST)
