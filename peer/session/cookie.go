package session

import (
	"crypto/subtle"
	"io"
	"maps"
	"net/netip"
	"time"

	"golang.org/x/crypto/blake2s"
	"golang.org/x/crypto/chacha20poly1305"
)

// Labels of the two keys derived from a public key (whitepaper, section 5.4.4 and 5.4.7).
const (
	labelMAC1   = "mac1----"
	labelCookie = "cookie--"
)

// macKeys are derived from the public key of a message's receiver. A valid MAC proves that the sender knows that key.
type macKeys struct {
	mac1   [32]byte
	cookie [32]byte
}

func newMACKeys(receiver PublicKey) macKeys {
	return macKeys{mac1: hash(labelMAC1, receiver[:]), cookie: hash(labelCookie, receiver[:])}
}

func hash(label string, data []byte) [32]byte {
	return blake2s.Sum256(append([]byte(label), data...))
}

// mac returns the 16-byte keyed BLAKE2s hash of data.
func mac(key, data []byte) (out [macLen]byte) {
	h, err := blake2s.New128(key)
	if err != nil { // only if the key is longer than 32 bytes
		panic("session: " + err.Error())
	}
	h.Write(data)
	h.Sum(out[:0])
	return out
}

// mac1Part splits message 1 or 2 into mac1 and the bytes that it covers. The MACs are the last 32 bytes; mac2 also covers mac1.
func mac1Part(msg []byte) (covered, value []byte) {
	at := len(msg) - 2*macLen
	return msg[:at], msg[at : at+macLen]
}

func mac2Part(msg []byte) (covered, value []byte) {
	at := len(msg) - macLen
	return msg[:at], msg[at:]
}

func (k *macKeys) validMAC1(msg []byte) bool {
	covered, value := mac1Part(msg)
	want := mac(k.mac1[:], covered)
	return subtle.ConstantTimeCompare(want[:], value) == 1
}

// macSender adds the MACs to the messages for one peer, and stores the cookie from that peer.
type macSender struct {
	keys     macKeys
	last     [macLen]byte // mac1 of our last message, which a cookie reply must answer
	sent     bool
	cookie   [macLen]byte
	cookieAt stamp
}

// seal appends both MACs to a message. mac2 is zero unless we hold a fresh cookie.
func (s *macSender) seal(msg []byte, now stamp, cookieLife int64) []byte {
	s.last, s.sent = mac(s.keys.mac1[:], msg), true
	msg = append(msg, s.last[:]...)
	var mac2 [macLen]byte
	if s.cookieAt != 0 && now-s.cookieAt < cookieLife {
		mac2 = mac(s.cookie[:], msg)
	}
	return append(msg, mac2[:]...)
}

// accept stores the cookie of a reply. It returns false if the reply does not answer our last message.
func (s *macSender) accept(r cookieReply, now stamp) bool {
	if !s.sent {
		return false
	}
	aead, err := chacha20poly1305.NewX(s.keys.cookie[:])
	if err != nil {
		return false
	}
	cookie, err := aead.Open(nil, r.nonce, r.cookie, s.last[:])
	if err != nil || len(cookie) != macLen {
		return false
	}
	copy(s.cookie[:], cookie)
	s.cookieAt, s.sent = now, false
	return true
}

// cookieJar issues and checks cookies. A cookie is the MAC of a source address under a secret that changes every two minutes, so no state
// is kept per source.
type cookieJar struct {
	secret [32]byte
	setAt  stamp
}

func (j *cookieJar) valid(msg []byte, from netip.AddrPort, now stamp, life int64) bool {
	if j.setAt == 0 || now-j.setAt >= life {
		return false
	}
	cookie := j.cookie(from)
	covered, value := mac2Part(msg)
	want := mac(cookie[:], covered)
	return subtle.ConstantTimeCompare(want[:], value) == 1
}

// reply builds the cookie reply to msg, an initiation or response with the given sender index.
func (j *cookieJar) reply(keys *macKeys, rand io.Reader, msg []byte, sender uint32, from netip.AddrPort, now stamp, life int64) ([]byte, error) {
	if j.setAt == 0 || now-j.setAt >= life {
		if _, err := io.ReadFull(rand, j.secret[:]); err != nil {
			return nil, err
		}
		j.setAt = now
	}
	out := newCookieReply(sender)
	nonce := out[8:32]
	if _, err := io.ReadFull(rand, nonce); err != nil {
		return nil, err
	}
	aead, err := chacha20poly1305.NewX(keys.cookie[:])
	if err != nil {
		return nil, err
	}
	cookie := j.cookie(from)
	_, mac1 := mac1Part(msg)
	return aead.Seal(out, nonce, cookie[:], mac1), nil
}

func (j *cookieJar) cookie(from netip.AddrPort) [macLen]byte {
	address, port := from.Addr().As16(), from.Port()
	return mac(j.secret[:], append(address[:], byte(port), byte(port>>8)))
}

// limiter is a token bucket per source address: 20 handshake messages a second with a burst of 5, as in wireguard-go's ratelimiter. That
// package reads the wall clock and starts a goroutine, which a pure core must not. The limiter applies only under load, and only to sources
// with a valid cookie.
type limiter struct {
	buckets map[netip.Addr]bucket
}

type bucket struct {
	tokens int64 // nanoseconds of credit
	at     stamp
}

const (
	limiterCost  = int64(time.Second) / 20
	limiterFull  = 5 * limiterCost
	limiterBound = 4096 // tracked sources; new ones are rejected while the table is full
	hostBitsIPv6 = 64   // one IPv6 customer can use a whole /64
)

func (l *limiter) allow(a netip.Addr, now stamp) bool {
	a = a.Unmap()
	if a.Is6() {
		if p, err := a.WithZone("").Prefix(128 - hostBitsIPv6); err == nil {
			a = p.Addr()
		}
	}
	b, ok := l.buckets[a]
	if !ok {
		if len(l.buckets) >= limiterBound && !l.sweep(now) {
			return false
		}
		b = bucket{tokens: limiterFull, at: now}
	}
	b.tokens = min(limiterFull, b.tokens+now-b.at)
	b.at = now
	allowed := b.tokens >= limiterCost
	if allowed {
		b.tokens -= limiterCost
	}
	if l.buckets == nil {
		l.buckets = make(map[netip.Addr]bucket)
	}
	l.buckets[a] = b
	return allowed
}

// sweep forgets the sources whose bucket is full again, and reports whether the table has room.
func (l *limiter) sweep(now stamp) bool {
	maps.DeleteFunc(l.buckets, func(_ netip.Addr, b bucket) bool { return b.tokens+now-b.at >= limiterFull })
	return len(l.buckets) < limiterBound
}
