package main

import (
	"slices"
	"testing"
)

func TestCheck(t *testing.T) {
	for _, tt := range []struct{ code, want string }{
		{"if ok {}", ""},
		{"if err := f(); err != nil {}", ""},
		{"if v, ok := m[k]; ok {}", ""},
		{"if n := len(s); n > 1 {}", ""},
		{"if err = f(); err != nil {}", ""},
		{"if s.readErr = f(); errors.Is(s.readErr, io.EOF) {}", ""},
		{"if s.n, err = f(); err != nil {}", ""},
		{"if v, found = m[k]; !found {}", ""},
		{"switch err = f(); err {}", ""},
		{"switch n, err = f(); { case err != nil: }", ""},
		{"switch v := x.(type) {}", ""},

		{"if names = append(names, n); n == name {}", assignmentInCondition},
		{"if p = m[k]; p == nil {}", assignmentInCondition},
		{"if err = f(); done {}", assignmentInCondition},
		{"if err = f(); s.err != nil {}", assignmentInCondition},
		{"if n, _ = f(); n > 0 {}", assignmentInCondition},
		{"if n += 2; n > 9 {}", assignmentInCondition},
		{"if a {} else if n++; n > 9 {}", assignmentInCondition},
		{"switch n--; n {}", assignmentInCondition},
		{"switch err = f(); { default: g(err) }", assignmentInCondition},
		{"switch x = f(); x.(type) {}", assignmentInCondition},
		{"if flush(); done {}", actionInCondition},
		{"if c <- 1; done {}", actionInCondition},

		{"a, b := f()", ""},
		{"a, b = b, a", ""},
		{"s[i], s[j] = s[j], s[i]", ""},
		{"a, b = b, a+b", ""},
		{"p, p.next = q, nil", ""},
		{"for i, j := 0, n; i < j; i, j = i+1, j-1 {}", ""},

		{"a, b = x, y", severalAssignments},
		{"a, b := x, y", severalAssignments},
		{"_, _ = x, y", severalAssignments},
		{"a, b = a+1, b+1", severalAssignments},
		{"a, p.a = x, q.a", severalAssignments},
		{"head, s = s[0], s[1:]", severalAssignments},
		{"a, b, c = x, y", severalAssignments},
		{"if a, b := f(), g(); a != b {}", severalAssignments},
		{"for { a, b = x, y }", severalAssignments},
		{"go func() { a, b = x, y }()", severalAssignments},
	} {
		var want []fault
		if tt.want != "" {
			want = []fault{{3, tt.want}}
		}
		got, err := check("p.go", []byte("package p\nfunc _() {\n"+tt.code+"\n}"))
		if err != nil || !slices.Equal(got, want) {
			t.Errorf("%s: got %v, %v, want %v", tt.code, got, err, want)
		}
	}
}
