package runtime

import "testing"

func TestParseNetworkOptions(t *testing.T) {
	for _, c := range []struct {
		key, value string
		ipv6       bool
		want       NetworkOptions
		refused    bool
	}{
		{key: "com.docker.network.driver.mtu", value: "1280", ipv6: true, want: NetworkOptions{MTU: 1280}},
		{key: "mtu", value: "68", want: NetworkOptions{MTU: 68}},
		{key: "mtu", value: "0"},
		{key: "mtu", value: "67", refused: true},
		{key: "mtu", value: "65536", refused: true},
		{key: "mtu", value: "1279", ipv6: true, refused: true},
		{key: "works.weave.multicast"},
		{key: "works.weave.multicast", value: "false", want: NetworkOptions{NoMulticastRoute: true}},
		{key: "works.weave.multicast", value: "perhaps", refused: true},
	} {
		if got, err := ParseNetworkOptions(map[string]string{c.key: c.value}, c.ipv6); got != c.want || (err != nil) != c.refused {
			t.Errorf("%+v: %+v, %v", c, got, err)
		}
	}
}
