package wire

import (
	"net/url"
	"reflect"
	"testing"

	"weave.example/weave/internal/api"
)

// FuzzDecode checks that a request which the server accepts is the same after the client has sent it again.
func FuzzDecode(f *testing.F) {
	f.Add("target=c1&addr=10.2.1.1/24&addr=ip:fd00::1/64&no-multicast-route=true&network=7")
	f.Add("target=c1&addr=net:default&name=&without-dns=yes")
	f.Add("name=a&expires=2w&route=10.0.0.0/8&public-key=CQAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA%3D")
	f.Add("service=db:5432/udp&target=a:1")
	f.Fuzz(func(t *testing.T, query string) {
		form, _ := url.ParseQuery(query)
		decodeTwice[api.AttachRequest](t, form)
		decodeTwice[api.ClientRequest](t, form)
		decodeTwice[api.PortService](t, form)
	})
}

func decodeTwice[Q any, P interface {
	*Q
	Complete() error
}](t *testing.T, form url.Values,
) {
	var first, second Q
	if err := Decode(form, &first); err != nil {
		if api.KindOf(err) != api.KindInvalid {
			t.Errorf("%v: the error %v is not of KindInvalid", form, err)
		}
		return
	}
	if P(&first).Complete() != nil {
		return
	}
	if err := Decode(Encode(first), &second); err != nil || !reflect.DeepEqual(first, second) {
		t.Errorf("%v is %+v, and then %+v, %v", form, first, second, err)
	}
}

func TestErrorKindsSurvive(t *testing.T) {
	for kind := range api.KindUnsupported + 1 {
		if got := ToError(FromError(&api.Error{Kind: kind, Text: "why"})); got.Kind != kind {
			t.Errorf("kind %d arrives as %d", kind, got.Kind)
		}
	}
}
