package dns

import (
	"sync/atomic"

	"github.com/google/btree"
)

// treeDegree is small because each change of a tree copies the nodes on its path.
const treeDegree = 8

// tree is an ordered set for one writer and any number of concurrent readers, which use a copy-on-write snapshot.
type tree[T any] struct {
	own   *btree.BTreeG[T] // used only by the writer
	shown atomic.Pointer[btree.BTreeG[T]]
}

func newTree[T any](compare func(a, b T) int) *tree[T] {
	t := &tree[T]{own: btree.NewG(treeDegree, func(a, b T) bool { return compare(a, b) < 0 })}
	t.shown.Store(t.own.Clone())
	return t
}

func (t *tree[T]) add(v T) {
	t.own.ReplaceOrInsert(v)
	t.shown.Store(t.own.Clone())
}

func (t *tree[T]) remove(v T) {
	t.own.Delete(v)
	t.shown.Store(t.own.Clone())
}

// ascend yields the members that are not less than from, in order.
func (t *tree[T]) ascend(from T, yield func(T) bool) {
	t.shown.Load().AscendGreaterOrEqual(from, yield)
}

// first returns the least member that is not less than from.
func (t *tree[T]) first(from T) (least T, ok bool) {
	t.ascend(from, func(v T) bool {
		least, ok = v, true
		return false
	})
	return least, ok
}
