package calls

import (
	"context"
	"crypto/cipher"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/crypto/chacha20poly1305"
	"golang.org/x/crypto/curve25519"
	"golang.org/x/time/rate"
	"google.golang.org/protobuf/proto"

	"weave.example/weave/internal/api"
	"weave.example/weave/internal/util/queue"
	"weave.example/weave/internal/util/wait"
	"weave.example/weave/peer"
)

const (
	maxRequest = 64 << 10
	maxAnswer  = 16 << 20  // bytes of a reply to Ask
	minChunk   = 4 << 10   // bytes in one Data, however many calls are open
	maxChunk   = 128 << 10 // bytes in one Data
	inFlight   = 2 << 20   // bytes that all open calls may have under way
	maxServed  = 512       // calls that a host serves at once
	maxKeys    = 2048      // cached keys

	// DefaultHold is how long a host waits for more of a reply before it sends an empty Data.
	DefaultHold = 500 * time.Millisecond
	maxHold     = 5 * time.Minute
	roundTrip   = time.Second // allowed for a Read and its Data, beyond the hold
	attempts    = 3           // of a Read before the host counts as silent
)

// Errors of a call. They are wrapped after the host's name.
var (
	ErrUnreachable = errors.New("is not reachable; see 'weave status peers'")
	ErrSilent      = errors.New("does not answer; see 'weave status connections'")
)

// IsDown reports whether a call failed because its host cannot be reached.
func IsDown(err error) bool { return errors.Is(err, ErrUnreachable) || errors.Is(err, ErrSilent) }

// A Handler serves a call from a host, which may be this one. It writes the reply, and must return when ctx ends. Writes block while the
// caller is behind. The caller gets the text of the error after all bytes.
type Handler func(ctx context.Context, from peer.Name, request []byte, reply io.Writer) error

// Mesh is the part of the mesh that carries calls.
type Mesh struct {
	View func() *peer.View
	Send func(context.Context, peer.Input) error
}

// Calls makes and serves this host's calls.
type Calls struct {
	mesh     Mesh
	private  [32]byte
	handlers map[string]Handler
	budget   *rate.Limiter // in the mesh's units of work
	in       chan message
	dropped  atomic.Uint64

	mu     sync.Mutex
	keys   map[[32]byte]cipher.AEAD // by the peer's public key
	open   map[callID]chan *Data
	served map[callID]chan *Packet
}

type message struct {
	from peer.Name
	data []byte
}

// callID identifies a call by the other host and the caller's number.
type callID struct {
	host   peer.Name
	number uint64
}

// New returns the calls of a host. The mesh must pass the messages of peer.ChannelCalls to Receive.
func New(id peer.Identity, mesh Mesh) *Calls {
	return &Calls{
		mesh: mesh, private: id.X25519Private(), handlers: map[string]Handler{}, in: make(chan message, 1024),
		budget: rate.NewLimiter(peer.WorkRate/2, peer.WorkBurst/2),
		keys:   map[[32]byte]cipher.AEAD{}, open: map[callID]chan *Data{}, served: map[callID]chan *Packet{},
	}
}

// Handle registers the handler of a method.
func (c *Calls) Handle(method string, h Handler) { c.handlers[method] = h }

// Serve registers the operations that other hosts may call: those with a Method. The request and the reply are one JSON value each.
func (c *Calls) Serve(handlers ...api.Handler) {
	for _, h := range handlers {
		if h.Method == "" {
			continue
		}
		c.Handle(h.Method, func(ctx context.Context, from peer.Name, text []byte, w io.Writer) error {
			reply, err := h.Serve(context.WithValue(ctx, callerKey{}, from), func(request any) error {
				if err := json.Unmarshal(text, request); err != nil {
					return fmt.Errorf("read the request: %w", err)
				}
				return nil
			})
			if err != nil {
				return err
			}
			return json.NewEncoder(w).Encode(reply)
		})
	}
}

type callerKey struct{}

// Caller returns the host that has called the operation to which ctx belongs.
func Caller(ctx context.Context) peer.Name {
	name, _ := ctx.Value(callerKey{}).(peer.Name)
	return name
}

// Ask performs an operation on a host.
func Ask[Q, R any](ctx context.Context, c *Calls, to peer.Name, op api.Op[Q, R], request Q) (reply R, err error) {
	text, err := json.Marshal(request)
	if err != nil {
		return reply, err
	}
	r := c.Open(ctx, to, op.Method, text, DefaultHold)
	defer r.Close()
	if text, err = io.ReadAll(io.LimitReader(r, maxAnswer)); err != nil {
		return reply, err
	}
	if err := json.Unmarshal(text, &reply); err != nil {
		return reply, fmt.Errorf("read the reply of %s: %w", to, err)
	}
	return reply, nil
}

// Receive queues a message from the mesh. It does not block.
func (c *Calls) Receive(from peer.Name, data []byte) {
	if !queue.Offer(c.in, message{from, data}) {
		c.dropped.Add(1)
	}
}

// Dropped returns the number of messages that were malformed, or found a queue full.
func (c *Calls) Dropped() uint64 { return c.dropped.Load() }

// Run dispatches messages until ctx ends, and then waits for the handlers.
func (c *Calls) Run(ctx context.Context) error {
	var serving sync.WaitGroup
	defer serving.Wait()
	for {
		select {
		case <-ctx.Done():
			return nil
		case m := <-c.in:
			if p := c.unseal(m); p == nil || !c.dispatch(ctx, &serving, callID{m.from, p.GetCall()}, p) {
				c.dropped.Add(1)
			}
		}
	}
}

// dispatch passes a packet to its call, which it starts if necessary. It reports false if the packet was dropped.
func (c *Calls) dispatch(ctx context.Context, serving *sync.WaitGroup, id callID, p *Packet) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if data := p.GetData(); data != nil {
		return c.open[id] == nil || queue.Offer(c.open[id], data) // a late answer to a closed call is no fault
	}
	packets := c.served[id]
	if packets == nil {
		if p.GetRead() == nil {
			return p.GetClose()
		}
		if len(c.served) >= maxServed {
			return false
		}
		packets = make(chan *Packet, 2*attempts)
		c.served[id] = packets
		serving.Go(func() {
			c.serve(ctx, id, p.GetRead(), packets)
			c.mu.Lock()
			defer c.mu.Unlock()
			delete(c.served, id)
		})
	}
	return queue.Offer(packets, p)
}

// keyFor returns the cipher that this host shares with another. Its errors start with the host's name.
func (c *Calls) keyFor(host peer.Name) (cipher.AEAD, error) {
	p := c.mesh.View().Peer(host)
	switch {
	case p == nil:
		return nil, c.about(host, ErrUnreachable)
	case p.Outdated:
		return nil, c.about(host, errors.New(peer.TextOutdated))
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if key := c.keys[p.X25519]; key != nil {
		return key, nil
	}
	shared, err := curve25519.X25519(c.private[:], p.X25519[:])
	if err != nil {
		return nil, c.about(host, fmt.Errorf("has an unusable key: %w", err))
	}
	derived, _ := hkdf.Key(sha256.New, shared, nil, "weave calls v1", chacha20poly1305.KeySize) // fails only for other sizes
	key, _ := chacha20poly1305.NewX(derived)
	if len(c.keys) >= min(maxKeys, 2*len(c.mesh.View().Peers)) { // most may be of hosts that are gone
		clear(c.keys)
	}
	c.keys[p.X25519] = key
	return key, nil
}

// about prefixes an error with a host's nickname.
func (c *Calls) about(host peer.Name, err error) error {
	if p := c.mesh.View().Peer(host); p != nil && p.Nickname != "" {
		return fmt.Errorf("%s %w", p.Nickname, err)
	}
	return fmt.Errorf("%s %w", host, err)
}

// send encrypts a packet and passes it to the mesh, once the budget allows it.
func (c *Calls) send(ctx context.Context, to peer.Name, p *Packet) error {
	key, err := c.keyFor(to)
	if err != nil {
		return err
	}
	plain, _ := proto.Marshal(p) // fails only for invalid UTF-8, which serve replaces
	nonce := make([]byte, key.NonceSize(), key.NonceSize()+len(plain)+key.Overhead())
	_, _ = rand.Read(nonce) // crypto/rand never fails
	if err := c.spend(ctx, len(plain)); err != nil {
		return err
	}
	return c.mesh.Send(ctx, peer.SendMessage{Channel: peer.ChannelCalls, To: to, Data: key.Seal(nonce, nonce, plain, to[:])})
}

// spend waits until the budget allows a message of size bytes.
func (c *Calls) spend(ctx context.Context, size int) error {
	delay := c.budget.ReserveN(time.Now(), peer.MessageCost(size)).Delay()
	if delay > 0 && !wait.Sleep(ctx, delay) {
		return ctx.Err()
	}
	return nil
}

// unseal decrypts and parses a message. It returns nil if the message is invalid.
func (c *Calls) unseal(m message) *Packet {
	key, err := c.keyFor(m.from)
	if err != nil || len(m.data) < key.NonceSize() {
		return nil
	}
	self := c.mesh.View().Self.Name
	plain, err := key.Open(nil, m.data[:key.NonceSize()], m.data[key.NonceSize():], self[:])
	var p Packet
	if err != nil || proto.Unmarshal(plain, &p) != nil {
		return nil
	}
	return &p
}
