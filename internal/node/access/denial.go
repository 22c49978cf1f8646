package access

import (
	"context"
	"fmt"
	"net/netip"
	"slices"

	"weave.example/weave/internal/api"
)

// denial implements api.GetDenial.
func (pr *Programs) denial(ctx context.Context, q api.DenialRequest) (string, error) {
	addrs, err := pr.forPrograms(ctx, q.Destination)
	if err != nil {
		return "", err
	}
	for _, to := range addrs {
		from := pr.sourceFor(to)
		if !from.IsValid() {
			continue
		}
		v, err := pr.TestPolicy(ctx, api.Flow{From: from.String(), To: to.String(), Service: q.Service})
		denies := fmt.Sprintf("the policy denies %s from this host (%s) to %s by", v.Service, from, to)
		switch pod := slices.IndexFunc(v.Pods, func(p api.PodVerdict) bool { return !p.Allowed }); {
		case err != nil:
			return "", err
		case pod >= 0:
			return v.Pods[pod].String(), nil
		case v.Allowed || v.Apart:
		case v.Rule == "":
			return denies + " default, since no rule matches", nil
		default:
			return denies + " " + v.Cause(), nil
		}
	}
	return "", nil
}

// sourceFor returns this host's source address for a destination, or the zero address.
func (pr *Programs) sourceFor(to netip.Addr) netip.Addr {
	own := slices.Concat(pr.Host.View().At(to).Addresses, pr.Host.Exposed())
	if i := slices.IndexFunc(own, func(p netip.Prefix) bool { return p.Contains(to) }); i >= 0 {
		return own[i].Addr()
	}
	if from := pr.Stack.Route(to).From; from.IsValid() {
		return from
	}
	if i := slices.IndexFunc(own, func(p netip.Prefix) bool { return p.Addr().Is4() == to.Is4() }); i >= 0 { // by a route, as to a site
		return own[i].Addr()
	}
	return netip.Addr{}
}
