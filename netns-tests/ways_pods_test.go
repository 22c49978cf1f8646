package netnstests

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"weave.example/weave/internal/testing/area"
	"weave.example/weave/netns-tests/lab"
)

// Every feature works for a container in a pod, whose infra container has the interfaces.
func TestPodmanPodsWaysIn(t *testing.T) {
	area.In(t, area.Podman)
	t.Parallel()
	needsDrivers(t)
	tryWays(t,
		way{"pod create", engineHost{engine: "podman"}, podmanNetworks, inPods(byPodCreate)},
		way{"kube play as user", engineHost{engine: "podman", user: true}, podmanNetworks, inPods(byKubePlay)},
		way{"Quadlet", engineHost{engine: "podman"}, podmanNetworks, inPods(byQuadlet)},
	)
}

// A wantedPod describes a pod with one member.
type wantedPod struct {
	name, member string
	network      string // the value of --network
	ports        []string
	labels       []string // KEY=VALUE
	script       string
}

// inPods returns a way's start that puts each container in a pod, except for those that only answer.
func inPods(start func(*testing.T, engineHost, wantedPod)) func(*testing.T, engineHost, wanted) {
	return func(t *testing.T, h engineHost, c wanted) {
		if c.name == "guest" || c.name == "db" {
			byNetwork(t, h, c)
			return
		}
		front := "front:ip=" + c.front + strings.TrimSpace(opt(",alias=", c.alias)) + strings.TrimSpace(opt(",mac=", c.mac))
		p := wantedPod{name: "pod-of-" + c.name, member: c.name, network: front, script: c.script}
		if p.script == "" {
			p.script = "echo hello >/index.html; trap exit TERM; httpd -f -h / & wait"
		}
		for pair := range slices.Chunk(strings.Fields(c.flags), 2) {
			if pair[0] == "-p" {
				p.ports = append(p.ports, pair[1])
			} else {
				p.labels = append(p.labels, pair[1])
			}
		}
		h.useInfraImage(t)
		start(t, h, p)
		if c.back != "" {
			good(t, h.client("network", "connect", "--ip", c.back, "back", good(t, h.client("pod", "inspect", "-f", "{{.InfraContainerID}}", p.name))))
		}
	}
}

// useInfraImage gives pods an infra container that only waits. importImage must have run.
func (h engineHost) useInfraImage(t *testing.T) {
	t.Helper()
	const conf = "/etc/containers/containers.conf.d/infra.conf"
	if h.Run("test", "-e", conf).RC != 0 {
		good(t, h.client("import", "--change", `CMD ["sh","-c","trap exit TERM; sleep 1000000 & wait"]`, "/run/image.tar", "pause"))
		writeOn(t, h.Machine, conf, "[engine]\ninfra_image = \"localhost/pause\"\n")
	}
}

// each returns each value with a prefix.
func each(prefix string, values []string) (all []string) {
	for _, v := range values {
		all = append(all, prefix+v)
	}
	return all
}

// byPodCreate labels only the member.
func byPodCreate(t *testing.T, h engineHost, p wantedPod) {
	good(t, h.client(slices.Concat(words("pod create --name %s --network %s", p.name, p.network), each("--publish=", p.ports))...))
	run := words("run -d --pod %s --name %s --cap-add NET_RAW", p.name, p.member)
	good(t, h.client(slices.Concat(run, each("--label=", p.labels), []string{lab.ImageName, "sh", "-c", p.script})...))
}

// byKubePlay labels the pod.
func byKubePlay(t *testing.T, h engineHost, p wantedPod) {
	labels := map[string]string{}
	for _, label := range p.labels {
		key, value, _ := strings.Cut(label, "=")
		labels[key] = value
	}
	labelled, _ := json.Marshal(labels)
	writeOn(t, h.Machine, "/run/pod.yaml", fmt.Sprintf(`{apiVersion: v1, kind: Pod, metadata: {name: %s, labels: %s}, spec: {restartPolicy: Never,
		containers: [{name: main, image: "localhost/%s", imagePullPolicy: Never, command: [/bin/sh, -c, %q],
		securityContext: {capabilities: {add: [NET_RAW]}}}]}}`, p.name, labelled, lab.ImageName, p.script))
	good(t, h.client(slices.Concat(words("kube play --start=false --network %s /run/pod.yaml", p.network), each("--publish=", p.ports))...))
	good(t, h.client("rename", p.name+"-main", p.member))
	good(t, h.client("pod", "start", p.name))
}

// byQuadlet labels the pod. It runs the generated commands without systemd, so the container must outlast a stop.
func byQuadlet(t *testing.T, h engineHost, p wantedPod) {
	dir := "/run/quadlets/" + p.name
	pod := slices.Concat([]string{"[Pod]", "ExitPolicy=continue", "PodName=" + p.name, "Network=" + p.network}, each("PublishPort=", p.ports),
		each("Label=", p.labels))
	writeOn(t, h.Machine, dir+"/the.pod", strings.Join(pod, "\n")+"\n")
	writeOn(t, h.Machine, dir+"/the.container", fmt.Sprintf("[Container]\nImage=%s\nContainerName=%s\nPod=the.pod\nAddCapability=NET_RAW\nExec=sh -c '%s'\n",
		lab.ImageName, p.member, p.script))
	generated := good(t, h.RunEnv([]string{"QUADLET_UNIT_DIRS=" + dir}, "", "/usr/libexec/podman/quadlet", "--dryrun"))
	plain := strings.NewReplacer("%t", "/run", "%N", p.name, "%n", p.name, "--sdnotify=conmon", "", "--cgroups=split", "", " --rm ", " ",
		"systemd-the", p.name, `\x20`, " ", "$", `\$`)
	for _, verb := range []string{"podman pod create", "podman pod start", "podman run"} {
		for line := range strings.Lines(generated) {
			key, command, _ := strings.Cut(strings.TrimSpace(line), "=")
			if strings.HasPrefix(key, "ExecStart") && strings.Contains(command, verb) {
				good(t, h.Run("sh", "-c", plain.Replace(command)))
			}
		}
	}
}

// remove removes containers with their pods.
func (h engineHost) remove(t *testing.T, names ...string) {
	t.Helper()
	if h.engine == "podman" {
		pods := strings.Fields(good(t, h.client(append(words("inspect --type container -f {{.Pod}}"), names...)...)))
		if len(pods) > 0 {
			good(t, h.client(append(words("pod rm -f -t 0"), pods...)...))
			return
		}
	}
	good(t, h.client(append(words("rm -f"), names...)...))
}
