package session

import "net/netip"

// datagram handles a message of type 1, 2 or 3. If it drops the message, it returns the reason and false. The cheap checks come first.
func (t step) datagram(in Datagram) (DropReason, bool) {
	if msg, err := parseCookie(in.Bytes); err == nil {
		return t.cookie(msg)
	}
	msg, err := parseHandshake(in.Bytes)
	switch {
	case err == errSuite:
		return DropSuite, false
	case err != nil:
		return DropMalformed, false
	}
	if reason, ok := t.admit(in, msg.suite, msg.sender); !ok {
		return reason, false
	}
	if in.Bytes[0] == typeInitiation {
		return t.initiation(msg, in.From)
	}
	return t.response(msg)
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

// initiation answers message 1.
func (t step) initiation(msg handshakeMessage, from netip.AddrPort) (DropReason, bool) {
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
	case p.clear: // the peer initiates again as soon as it learns that it is trusted
	case p.accepted != 0 && t.now-p.accepted < int64(t.m.limits.InitiationGap):
		return DropFlood, false
	}
	p.newest, p.accepted = at, t.now
	return t.respond(p, hs, msg.sender, from)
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
func (t step) response(msg handshakeMessage) (DropReason, bool) {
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
	t.e.Install = append(t.e.Install, Install{Peer: p.key, Keypair: k, Newest: p.newest})
	t.service(p)
}

// cookie handles message 3. Later handshake messages then carry a mac2.
func (t step) cookie(msg cookieReply) (DropReason, bool) {
	p := t.m.indexes[msg.receiver]
	if p == nil {
		return DropUnknownIndex, false
	}
	return DropForged, p.macs.accept(msg, t.now)
}
