package session

import "net/netip"

// datagram dispatches a handshake message. The handlers run the cheap checks first.
func (t step) datagram(in Datagram) {
	if len(in.Bytes) == 0 {
		t.e.drop(in.From, DropMalformed)
		return
	}
	reason, ok := DropMalformed, false
	switch in.Bytes[0] {
	case typeInitiation:
		reason, ok = t.initiation(in)
	case typeResponse:
		reason, ok = t.response(in)
	case typeCookie:
		reason, ok = t.cookie(in)
	}
	if !ok {
		t.e.drop(in.From, reason)
	}
}

// admit runs the checks that messages 1 and 2 must pass before any public-key work.
func (t step) admit(in Datagram, suite Suite, sender uint32) (DropReason, bool) {
	if suite == SuiteAESGCM && t.m.noAES {
		return DropSuite, false
	}
	if !t.m.macs.validMAC1(in.Bytes) {
		return DropMAC1, false
	}
	if !in.UnderLoad {
		return 0, true
	}
	life := int64(t.m.limits.CookieLifetime)
	if t.m.jar.valid(in.Bytes, in.From, t.now, life) {
		return DropRateLimited, t.m.limiter.allow(in.From.Addr(), t.now)
	}
	reply, err := t.m.jar.reply(&t.m.macs, t.m.noise.rand, in.Bytes, sender, in.From, t.now, life)
	if err != nil {
		return DropNoRandom, false
	}
	t.e.Send = append(t.e.Send, Send{To: in.From, Bytes: reply})
	return DropCookie, false
}

func layoutReason(err error) DropReason {
	if err == errSuite {
		return DropSuite
	}
	return DropMalformed
}

// initiation answers message 1.
func (t step) initiation(in Datagram) (DropReason, bool) {
	msg, err := parseInitiation(in.Bytes)
	if err != nil {
		return layoutReason(err), false
	}
	if reason, ok := t.admit(in, msg.suite, msg.sender); !ok {
		return reason, false
	}
	hs, err := t.m.noise.begin(msg.suite, msg.suite.prologue(), nil, nil)
	if err != nil {
		return DropForged, false
	}
	defer hs.wipe()
	key, at, err := hs.accept(msg.noise)
	if err != nil {
		return DropForged, false
	}
	p := t.m.peers[key]
	switch {
	case p == nil:
		return DropUnknownPeer, false
	case msg.suite == SuiteClear && !p.clear:
		return DropSuite, false
	case !at.After(p.newest):
		return DropReplay, false
	case p.accepted != 0 && t.now-p.accepted < int64(t.m.limits.InitiationGap):
		return DropFlood, false
	}
	p.newest, p.accepted = at, t.now
	return t.respond(p, hs, msg.sender, in.From)
}

// respond sends message 2. The new keypair is not used for sending until the initiator's first data message arrives.
func (t step) respond(p *peer, hs *handshake, remote uint32, to netip.AddrPort) (DropReason, bool) {
	index, err := t.m.newIndex(p)
	if err != nil {
		return DropNoRandom, false
	}
	msg, keys, err := hs.respond(newResponse(hs.suite, index, remote), &p.psk)
	if err != nil {
		delete(t.m.indexes, index)
		return DropNoRandom, false
	}
	p.keys.received(t.now, false)
	t.install(p, keypairID{peer: p.key, local: index, remote: remote, suite: hs.suite}, keys)
	p.lastSent = t.now
	p.keys.sent(t.now, false)
	msg = p.macs.seal(msg, t.now, int64(t.m.limits.CookieLifetime))
	t.e.Send = append(t.e.Send, Send{Peer: p.key, To: to, Bytes: msg})
	return 0, true
}

// response handles message 2, which completes our attempt. The keypair inherits the handshake's index.
func (t step) response(in Datagram) (DropReason, bool) {
	msg, err := parseResponse(in.Bytes)
	if err != nil {
		return layoutReason(err), false
	}
	if reason, ok := t.admit(in, msg.suite, msg.sender); !ok {
		return reason, false
	}
	p := t.m.indexes[msg.receiver]
	if p == nil || p.attempt.handshake == nil || p.attempt.index != msg.receiver {
		return DropUnknownIndex, false
	}
	hs := p.attempt.handshake
	if hs.suite != msg.suite {
		return DropSuite, false
	}
	keys, err := hs.finish(msg.noise)
	if err != nil {
		return DropForged, false
	}
	hs.wipe()
	p.attempt = attempt{}
	p.keys.received(t.now, false)
	t.install(p, keypairID{
		peer: p.key, local: msg.receiver, remote: msg.sender, suite: msg.suite, initiator: true,
	}, keys)
	t.e.Keepalive = append(t.e.Keepalive, p.key)
	return 0, true
}

func (t step) install(p *peer, id keypairID, keys *transport) {
	k, err := newKeypair(id, p.keys, t.m.limits, &keys.send, &keys.receive)
	if err != nil { // creating the cipher does not depend on input from the network
		panic("session: " + err.Error())
	}
	p.keys.install(k)
	t.e.Install = append(t.e.Install, Install{Peer: p.key, Keypair: k})
	t.service(p)
}

// cookie handles message 3. Later handshake messages then carry a mac2.
func (t step) cookie(in Datagram) (DropReason, bool) {
	msg, err := parseCookie(in.Bytes)
	if err != nil {
		return DropMalformed, false
	}
	p := t.m.indexes[msg.receiver]
	if p == nil {
		return DropUnknownIndex, false
	}
	return DropForged, p.macs.accept(msg, t.now)
}
