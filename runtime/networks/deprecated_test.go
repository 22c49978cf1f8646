package networks

import "testing"

func TestDeprecatedGet(t *testing.T) {
	list := []Status{{ID: "1", Name: "front", Fault: "removed"}, {ID: "2", Name: "front"}}
	v := View{Networks: list}
	for which, want := range map[string]*Status{"1": &list[0], "front": &list[1], "back": nil} {
		if got := v.Get(which); got != want {
			t.Errorf("Get(%q) = %v, want %v", which, got, want)
		}
	}
}
