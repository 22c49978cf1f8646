package client

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"time"

	"weave.example/weave/internal/util/wait"
	"weave.example/weave/runtime/kubernetes"
)

const (
	pageSize = 500 // objects per page of a list

	retryFirst, retryLast = 200 * time.Millisecond, 5 * time.Second
)

var errNoObject = errors.New("the answer has a null in place of an object")

// Update holds the changes since the previous update.
type Update[T kubernetes.Object] struct {
	Put  []T // added or modified
	Gone []kubernetes.Key
}

// Feed lists and watches the objects of one kind.
type Feed[T kubernetes.Object] struct {
	Client *Client
	Path   string // of the collection: /api/v1/pods, /apis/networking.k8s.io/v1/networkpolicies
	Fields string // field selector, such as metadata.name=weave

	// OnUpdate is called first with all objects, even if there are none, and then with each change. It may keep its argument.
	OnUpdate func(Update[T])
	// OnError, if set, is called after each failed attempt, and with nil after recovery.
	OnError func(error)

	known   map[kubernetes.Key]string // the version of each object passed to OnUpdate
	version string                    // of the last event or list; empty if a new list is needed
	failed  bool                      // the last attempt failed
}

// Run follows the objects until ctx ends.
func (f *Feed[T]) Run(ctx context.Context) {
	backoff := retryFirst
	for ctx.Err() == nil {
		version, since := f.version, time.Now()
		err := f.follow(ctx)
		if ctx.Err() != nil {
			return
		}
		if f.version != version {
			backoff = retryFirst
		}
		if err == nil && time.Since(since) > retryLast {
			continue // the watch ended normally
		}
		if err != nil {
			f.report(err)
		}
		pause := backoff/2 + rand.N(backoff) // jitter, so that a cluster's nodes do not all retry at once
		pause = max(pause, retryAfter(err))
		backoff = min(2*backoff, retryLast)
		wait.Sleep(ctx, pause)
	}
}

func (f *Feed[T]) report(err error) {
	if f.OnError != nil && (err != nil || f.failed) {
		f.OnError(err)
	}
	f.failed = err != nil
}

// follow lists the objects if necessary, and then watches until the watch ends.
func (f *Feed[T]) follow(ctx context.Context) error {
	if f.version == "" {
		if err := f.list(ctx); err != nil {
			return fmt.Errorf("kubernetes: list %s: %w", f.Path, err)
		}
		f.report(nil)
	}
	err := f.watch(ctx)
	if s, ok := errors.AsType[*StatusError](err); ok {
		switch s.Code {
		case http.StatusGone: // normal after some minutes without a connection
			f.version = ""
			return nil
		case http.StatusBadRequest, http.StatusGatewayTimeout: // the server has another history, which does not reach f.version
			f.version = ""
		}
	}
	if err != nil {
		return fmt.Errorf("kubernetes: watch %s: %w", f.Path, err)
	}
	return nil
}

func (f *Feed[T]) query() url.Values {
	q := url.Values{}
	if f.Fields != "" {
		q.Set("fieldSelector", f.Fields)
	}
	return q
}

// list fetches all objects page by page and reports the differences from the known ones.
func (f *Feed[T]) list(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, 4*headerTimeout)
	defer cancel()
	q := f.query()
	q.Set("limit", strconv.Itoa(pageSize))
	var all []T
	for {
		var page struct {
			Metadata struct{ ResourceVersion, Continue string }
			Items    []T
		}
		body, err := f.Client.open(ctx, http.MethodGet, f.Path, q, nil)
		if Is(err, http.StatusGone) && q.Has("continue") { // the snapshot expired between pages: list without pages
			q.Del("continue")
			q.Del("limit")
			all = nil
			continue
		}
		if err != nil {
			return err
		}
		err = json.NewDecoder(io.LimitReader(body, maxResponse)).Decode(&page)
		_ = body.Close()
		if err != nil {
			return err
		}
		if slices.Contains(page.Items, *new(T)) {
			return errNoObject
		}
		all = append(all, page.Items...)
		if page.Metadata.Continue == "" {
			if page.Metadata.ResourceVersion == "" {
				return errors.New("the response is not a Kubernetes list")
			}
			f.replace(all)
			f.version = page.Metadata.ResourceVersion
			return nil
		}
		q.Set("continue", page.Metadata.Continue)
	}
}

func (f *Feed[T]) replace(all []T) {
	first := f.known == nil
	known := make(map[kubernetes.Key]string, len(all))
	var u Update[T]
	for _, obj := range all {
		m := obj.Metadata()
		if was, there := f.known[m.Key()]; !there || was != m.ResourceVersion {
			u.Put = append(u.Put, obj)
		}
		known[m.Key()] = m.ResourceVersion
	}
	for key := range f.known {
		if _, there := known[key]; !there {
			u.Gone = append(u.Gone, key)
		}
	}
	f.known = known
	if first || len(u.Put)+len(u.Gone) > 0 {
		f.OnUpdate(u)
	}
}

// watch reports events until the server or the connection ends the stream. It applies only complete events.
func (f *Feed[T]) watch(ctx context.Context) error {
	q := f.query()
	q.Set("watch", "1")
	q.Set("allowWatchBookmarks", "true")
	q.Set("resourceVersion", f.version)
	q.Set("timeoutSeconds", strconv.Itoa(300+rand.N(300)))
	body, err := f.Client.open(ctx, http.MethodGet, f.Path, q, nil)
	if err != nil {
		return err
	}
	defer body.Close()
	f.report(nil)
	limited := &io.LimitedReader{R: body}
	for dec := json.NewDecoder(limited); ; {
		limited.N = maxResponse
		var event struct {
			Type   string
			Object json.RawMessage
		}
		if err := dec.Decode(&event); errors.Is(err, io.EOF) {
			return nil
		} else if err != nil {
			return err
		}
		if err := f.event(event.Type, event.Object); err != nil {
			return err
		}
	}
}

func (f *Feed[T]) event(kind string, object json.RawMessage) error {
	if kind == "ERROR" {
		why := &StatusError{}
		if err := json.Unmarshal(object, why); err != nil {
			return err
		}
		return why
	}
	var obj T
	if err := json.Unmarshal(object, &obj); err != nil {
		return err
	}
	if obj == *new(T) {
		return errNoObject
	}
	m := obj.Metadata()
	switch kind {
	case "ADDED", "MODIFIED":
		f.known[m.Key()] = m.ResourceVersion
		f.OnUpdate(Update[T]{Put: []T{obj}})
	case "DELETED":
		delete(f.known, m.Key())
		f.OnUpdate(Update[T]{Gone: []kubernetes.Key{m.Key()}})
	}
	f.version = m.ResourceVersion // a bookmark carries only this
	return nil
}
