package cli

import (
	"strings"

	"github.com/urfave/cli/v2"
)

// examples holds lines for a shell, by the words of the command whose help shows them.
var examples = map[string][]string{
	"launch":           {"weave launch", "weave launch --password-file /etc/weave/password host1"},
	"check":            {"weave check host2"},
	"kube":             {"weave kube --ipalloc-range 10.244.0.0/16"},
	"stop":             {"weave stop"},
	"restart":          {"weave restart"},
	"reset":            {"weave reset"},
	"backup":           {"weave backup host1.backup"},
	"restore":          {"weave restore host1.backup"},
	"migrate":          {"weave migrate --dry-run"},
	"connect":          {"weave connect host4 192.0.2.5:7000"},
	"invite":           {"weave invite", "weave invite --for 7d vpn.example.com"},
	"join":             {"weave join dsnh7jyqk73cjngiwrp4vtc6re@192.0.2.10"},
	"hosts":            {"weave hosts"},
	"leave":            {"weave leave"},
	"remove":           {"weave remove host3"},
	"forget":           {"weave forget host4"},
	"rmpeer":           {"weave rmpeer host3"},
	"expel":            {"weave expel host3"},
	"admit":            {"weave admit host3"},
	"prime":            {"weave prime --wait 1m"},
	"ipam check":       {"weave ipam check", "weave ipam check --repair"},
	"password rotate":  {"weave password rotate", "weave password rotate --renew-clients"},
	"password add":     {"weave password add --file /etc/weave/password"},
	"password retire":  {"weave password retire --file /etc/weave/password.old"},
	"password list":    {"weave password list"},
	"attach":           {"weave attach web", "weave attach --name db 10.2.1.1/24 postgres"},
	"detach":           {"weave detach web"},
	"run":              {"weave run --name files -- python3 -m http.server 8000"},
	"ps":               {"weave ps", "weave ps --all-hosts --network shop_back"},
	"env":              {"eval $(weave env)"},
	"config":           {"docker $(weave config) ps"},
	"docker-bridge-ip": {"weave docker-bridge-ip"},
	"setup-podman":     {"weave setup-podman --all"},
	"setup-cni":        {"weave setup-cni"},
	"expose":           {"weave expose", "weave expose --publish 8080:web:80"},
	"hide":             {"weave hide --publish 8080"},
	"service export":   {"weave service export 8080 web:80"},
	"service import":   {"weave service import db:5432 192.0.2.7:5432"},
	"service bind":     {"weave service bind 8080 web2:80 web3:80"},
	"service remove":   {"weave service remove 8080"},
	"service list":     {"weave service list --network shop_front"},
	"proxy":            {"weave proxy 127.0.0.1:1080"},
	"ping":             {"weave ping -c 1 web"},
	"dial":             {"weave dial db 5432"},
	"nc":               {"echo PING | weave nc redis 6379"},
	"policy set":       {"weave policy set --dry-run shop.policy", "weave policy set --audit shop.policy"},
	"policy suggest":   {"weave policy suggest --for 10m > shop.policy", "weave policy suggest --for 10m --labels shop > policy.yaml"},
	"policy show":      {"weave policy show > shop.policy"},
	"policy clear":     {"weave policy clear"},
	"policy undo":      {"weave policy undo"},
	"policy status":    {"weave policy status"},
	"policy test":      {"weave policy test web db 5432"},
	"client add":       {"weave client add laptop > laptop.conf", "weave client add --network shop_front --expires 30d phone"},
	"client list":      {"weave client list"},
	"client remove":    {"weave client remove phone"},
	"client disable":   {"weave client disable phone"},
	"client enable":    {"weave client enable --expires 7d phone"},
	"dns-add":          {"weave dns-add web -h api.weave.local", "weave dns-add 192.0.2.7 -h db.weave.local"},
	"dns-remove":       {"weave dns-remove web -h api.weave.local"},
	"dns-lookup":       {"weave dns-lookup web"},
	"dns-args":         {"docker run $(weave dns-args) alpine nslookup web"},
	"dns-setup":        {"weave dns-setup --apply"},
	"lab":              {"weave lab --nodes 3 -- ./test.sh", "weave lab cut n1,n2 n3"},
	"lab exec":         {"weave lab exec n1 ping -c 1 n2"},
	"lab cut":          {"weave lab cut n1,n2 n3"},
	"lab flap":         {"weave lab flap --every 2s n1"},
	"lab heal":         {"weave lab heal --after 30s"},
	"lab link":         {"weave lab link --delay 40ms --loss 1% n1 n2"},
	"lab kill":         {"weave lab kill --signal TERM n2"},
	"lab restart":      {"weave lab restart n2"},
	"lab pause":        {"weave lab pause n1"},
	"lab resume":       {"weave lab resume --after 5s n1"},
	"lab logs":         {"weave lab logs --follow n1"},
	"lab stop":         {"weave lab stop"},
	"lab status":       {"weave lab status --json"},
	"status":           {"weave status", "weave status connections --watch", "weave status dns --network shop_back"},
	"ui":               {"weave ui --open"},
	"top":              {"weave top links --sort rtt"},
	"flows":            {"weave flows --for 1m web db", "weave flows --denied"},
	"trace":            {"weave trace web db 5432"},
	"capture":          {"weave capture web tcp port 80 | wireshark -k -i -", "weave capture -w db.pcapng --for 1m db"},
	"report":           {"weave report -f '{{.Router.Name}}'"},
	"log":              {"weave log -f"},
	"version":          {"weave version"},
	"help":             {"weave help policy set"},
	"completion bash":  {"source <(weave completion bash)"},
	"completion zsh":   {"weave completion zsh > _weave"},
	"completion fish":  {"weave completion fish | source"},
	"manpage":          {"weave manpage | man -l -"},
}

// examplesOf returns the examples of a command. One that has none shows the first of each subcommand.
func examplesOf(v *cli.Command) (lines []string) {
	if own := examples[strings.TrimPrefix(fullName(v), "weave ")]; own != nil {
		return own
	}
	for _, sub := range subcommands(v) {
		if some := examplesOf(sub); some != nil {
			lines = append(lines, some[0])
		}
	}
	return lines
}
