package api

import "context"

// An Op is an operation of the daemon, with the request Q and the reply R.
//
// A request whose fields have form tags travels as the parameters of an HTTP form, and any other as JSON; see package wire. If *Q has a
// method Complete() error, the daemon calls it first. It checks the request and fills in defaults.
type Op[Q, R any] struct {
	Route  string // on the daemon's socket, as a pattern of net/http; "" if only other hosts call it
	Method string // in calls between hosts; "" if other hosts must not call it
	Public bool   // it changes nothing, and the read-only addresses serve it
}

// None is the request or the reply of an operation that has none.
type None = struct{}

// Warnings are texts for the user that accompany a reply, even one that comes with an error. A reply is a Warnings or embeds one.
type Warnings []string

// Warned returns the warnings.
func (w Warnings) Warned() []string { return w }

// Events is a reply that lasts. It calls send with each event, until it is complete, ctx ends or send fails.
type Events[E any] func(ctx context.Context, send func(E) error) error

// Each is like a call of e, for code that does not know the type of the events.
func (e Events[E]) Each(ctx context.Context, send func(any) error) error {
	return e(ctx, func(event E) error { return send(event) })
}

// A Handler is an operation with its implementation. It must be safe for concurrent use.
type Handler struct {
	Route, Method string
	Public        bool
	// Serve performs the operation. It calls decode with a pointer to an empty request.
	Serve func(ctx context.Context, decode func(request any) error) (reply any, err error)
}

// By returns the handler that implements op by do.
func (op Op[Q, R]) By(do func(context.Context, Q) (R, error)) Handler {
	return Handler{op.Route, op.Method, op.Public, func(ctx context.Context, decode func(any) error) (any, error) {
		var request Q
		err := decode(&request)
		if c, ok := any(&request).(interface{ Complete() error }); ok && err == nil {
			err = c.Complete()
		}
		if err != nil {
			return *new(R), err
		}
		return do(ctx, request)
	}}
}

// Action is like By for an operation without a reply.
func Action[Q any](op Op[Q, None], do func(context.Context, Q) error) Handler {
	return op.By(func(ctx context.Context, request Q) (None, error) { return None{}, do(ctx, request) })
}

// Query is like By for an operation without a request.
func Query[R any](op Op[None, R], do func(context.Context) (R, error)) Handler {
	return op.By(func(ctx context.Context, _ None) (R, error) { return do(ctx) })
}

// Value is like Query for a reply that is at hand.
func Value[R any](op Op[None, R], get func() R) Handler {
	return op.By(func(context.Context, None) (R, error) { return get(), nil })
}
