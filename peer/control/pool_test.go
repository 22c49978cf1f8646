package control

import "testing"

// A pooled buffer is empty and has the requested capacity, whatever was returned before. A nil pool works too.
func TestSpareLends(t *testing.T) {
	for _, s := range []*bufferPool{nil, new(bufferPool)} {
		for _, n := range []int{1, minPooled, 3 * minPooled, maxPooled, maxPooled + 1, 10} {
			b := s.get(n)
			if len(b) != 0 || cap(b) < n {
				t.Errorf("take(%d) gave %d bytes, room for %d", n, len(b), cap(b))
			}
			s.put(append(b, make([]byte, n)...))
			s.put(nil)
		}
	}
	s := new(bufferPool)
	s.put(make([]byte, 0, maxPooled+1))
	s.put(make([]byte, 0, minPooled-1))
	if b := s.pool.Get(); b != nil {
		t.Error("a buffer that is too large or too small was kept")
	}
}
