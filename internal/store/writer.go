package store

import (
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/google/btree"
)

const (
	firstRetry = 500 * time.Millisecond
	lastRetry  = 10 * time.Second

	keysDegree = 32 // degree of the B-tree of keys: 31 to 63 per node
)

// unsaved tracks the changes that are not in the file yet.
type unsaved struct {
	dirty   map[string]uint64 // keys whose value in the file may differ, with the number of their last change
	change  uint64
	fault   error // error of the last write, if it failed
	damaged bool  // the file is damaged, and could not be replaced yet
	repairs int   // how often a damaged file was replaced
}

// writer is the state of the goroutine that writes the file.
type writer struct {
	queue     []*job
	since     time.Time // start of the write in progress; zero if there is none
	wake      chan struct{}
	closing   chan struct{}
	closeOnce sync.Once
	ended     chan struct{}
	result    error // error from closing the file
}

// job is a write that a caller waits for.
type job struct {
	saves     []Save
	done      chan error // buffered
	abandoned bool       // the caller timed out, so the saves must not take effect
}

// disk is implemented by database, by noDisk and by fakes in tests.
type disk interface {
	// write applies saves atomically. They may be in the file even after an error. After errStale or ErrCorrupt, only replace helps.
	write([]Save) error
	// verify reads the whole file. If that is damaged, the next write returns ErrCorrupt.
	verify()
	// replace writes a new file with the values, atomically. It may be in place even after an error.
	replace(map[string][]byte) error
	close() error
}

func (s *Store) start(db disk) {
	s.dirty = map[string]uint64{}
	s.keys = btree.NewOrderedG[string](keysDegree)
	for key := range s.values {
		s.keys.ReplaceOrInsert(key)
	}
	s.wake, s.closing, s.ended = make(chan struct{}, 1), make(chan struct{}), make(chan struct{})
	go s.run(db)
}

// Fault returns the reason why changes fail or wait in memory, or nil if the disk works.
func (s *Store) Fault() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stuck(s.timeouts.update) {
		return s.slow()
	}
	return s.fault
}

// Check replaces the file from memory if another program has changed or removed it, and then returns Fault. It waits only briefly.
func (s *Store) Check() error {
	s.mu.Lock()
	idle := s.fault == nil && s.since.IsZero() // otherwise the writer checks the file anyway
	s.mu.Unlock()
	if idle {
		_ = s.do(&job{}, s.timeouts.keep) // the writer retries
	}
	return s.Fault()
}

// Repairs returns how often the store has replaced a damaged file.
func (s *Store) Repairs() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.repairs
}

// stuck reports whether the write in progress has taken longer than limit. The caller holds mu.
func (s *Store) stuck(limit time.Duration) bool {
	return !s.since.IsZero() && time.Since(s.since) > limit
}

func (s *Store) slow() error { return fmt.Errorf("%s: %w: see dmesg", s.path, ErrSlow) }

// markDirty records that the file may have other values for the keys of saves. The caller holds mu.
func (s *Store) markDirty(saves []Save) {
	for _, save := range saves {
		s.change++
		s.dirty[save.Key] = s.change
	}
}

// do queues a job for the writer and waits for at most limit. Every job also writes all dirty keys.
func (s *Store) do(j *job, limit time.Duration) error {
	j.done = make(chan error, 1)
	s.mu.Lock()
	if s.stuck(limit) { // earlier callers have already timed out
		s.mu.Unlock()
		return s.slow()
	}
	s.queue = append(s.queue, j)
	s.mu.Unlock()
	select {
	case s.wake <- struct{}{}:
	default:
	}
	select {
	case err := <-j.done:
		return err
	case <-s.ended:
		return errClosed
	case <-time.After(limit):
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	select {
	case err := <-j.done: // finished at the last moment
		return err
	default:
	}
	j.abandoned = true
	s.markDirty(j.saves) // they may still reach the file and must then be overwritten
	return s.slow()
}

// run performs writes until the store is closed, and retries failed ones.
func (s *Store) run(db disk) {
	defer close(s.ended)
	wait := firstRetry
	retry := time.NewTimer(wait)
	defer retry.Stop()
	for closing := false; !closing; {
		again := false
		select {
		case <-s.closing:
			closing = true
		case <-s.wake:
		case <-retry.C:
			again = true
		}
		for j := s.next(again); j != nil; j = s.next(false) {
			s.finish(j, db)
		}
		switch clean, healthy := s.state(); {
		case clean && healthy:
			wait = firstRetry
		case healthy || again: // an abandoned change, or a failed retry
			retry.Reset(wait)
			wait = min(2*wait, lastRetry)
		default:
			retry.Reset(wait)
		}
	}
	db.verify() // the last chance to repair damage that no write has met
	s.finish(&job{done: make(chan error, 1)}, db)
	s.result = db.close()
}

// state reports whether the file is up to date, and whether the last write succeeded.
func (s *Store) state() (clean, healthy bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return len(s.dirty) == 0, s.fault == nil
}

// next returns the next queued job. With an empty queue and again set, it returns a retry if keys are dirty or the last write failed.
func (s *Store) next(again bool) *job {
	s.mu.Lock()
	defer s.mu.Unlock()
	for len(s.queue) > 0 {
		j := s.queue[0]
		s.queue = s.queue[1:]
		if !j.abandoned {
			return j
		}
	}
	if again && (len(s.dirty) > 0 || s.fault != nil) {
		return &job{done: make(chan error, 1)}
	}
	return nil
}

// finish writes all dirty keys and then the job's saves, in one transaction. If the file cannot take them, finish replaces it.
func (s *Store) finish(j *job, db disk) {
	s.mu.Lock()
	saves, before := make([]Save, 0, len(s.dirty)+len(j.saves)), s.change
	for key := range s.dirty {
		saves = append(saves, Save{Key: key, Value: s.values[key]})
	}
	saves = append(saves, j.saves...)
	s.since = time.Now()
	s.mu.Unlock()

	err := db.write(saves)
	damaged := errors.Is(err, ErrCorrupt)
	if damaged || errors.Is(err, errStale) {
		err = db.replace(s.valuesAfter(j.saves))
	}
	if err != nil {
		err = explain(s.path, err)
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.since = time.Time{}
	s.fault = err
	s.damaged = damaged && err != nil
	if err != nil {
		s.markDirty(j.saves) // a failed commit may have left them in the file
		j.done <- err
		return
	}
	if damaged {
		s.repairs++
	}
	for key, change := range s.dirty {
		if change <= before {
			delete(s.dirty, key)
		}
	}
	if !j.abandoned {
		s.apply(j.saves)
	}
	j.done <- nil
}

// Close writes the pending changes and replaces a damaged file, if possible, and releases the file. If values are lost, the error says why.
func (s *Store) Close() error {
	s.closeOnce.Do(func() { close(s.closing) })
	select {
	case <-s.ended:
	case <-time.After(s.timeouts.update):
		return s.slow()
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.dirty) == 0 && !s.damaged {
		return s.result
	}
	return errors.Join(s.fault, s.result)
}
