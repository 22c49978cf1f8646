package server

import "container/list"

// lru is a map that tracks its least recently used key. All operations take constant time. The zero value is empty and ready to use. It is
// not safe for concurrent use.
type lru[K comparable, V any] struct {
	order list.List // of pair[K, V], most recently used first
	at    map[K]*list.Element
}

type pair[K comparable, V any] struct {
	key   K
	value V
}

func (r *lru[K, V]) len() int { return r.order.Len() }

// get returns the value of k and marks k as used.
func (r *lru[K, V]) get(k K) (v V, ok bool) {
	e := r.at[k]
	if e == nil {
		return v, false
	}
	r.order.MoveToFront(e)
	return e.Value.(pair[K, V]).value, true
}

func (r *lru[K, V]) put(k K, v V) {
	if r.at == nil {
		r.at = map[K]*list.Element{}
	}
	if e := r.at[k]; e != nil {
		e.Value = pair[K, V]{k, v}
		r.order.MoveToFront(e)
		return
	}
	r.at[k] = r.order.PushFront(pair[K, V]{k, v})
}

// remove deletes k and returns its value.
func (r *lru[K, V]) remove(k K) (v V, ok bool) {
	e := r.at[k]
	if e == nil {
		return v, false
	}
	delete(r.at, k)
	return r.order.Remove(e).(pair[K, V]).value, true
}

// evict removes the key that was used least recently.
func (r *lru[K, V]) evict() (v V, ok bool) {
	e := r.order.Back()
	if e == nil {
		return v, false
	}
	return r.remove(e.Value.(pair[K, V]).key)
}
