package pcapfilter

import (
	"errors"
	"math"
	"net/netip"
	"slices"

	"golang.org/x/net/bpf"
)

const (
	maxText         = 4096 // bytes
	maxInstructions = 4096 // the kernel's limit
)

var errTooLong = errors.New("it is too long; use net and portrange for many addresses and ports")

// A Resolver returns the addresses of a name, or an error for users.
type Resolver func(name string) ([]netip.Addr, error)

// Compile returns a program that keeps up to snaplen bytes of the frames that match text. An empty text matches all frames.
func Compile(text string, snaplen uint32, resolve Resolver) ([]bpf.Instruction, error) {
	if len(text) > maxText {
		return nil, errTooLong
	}
	c, err := parse(text, resolve)
	if err != nil {
		return nil, err
	}
	p := program{bpf.RetConstant{Val: 0}, bpf.RetConstant{Val: snaplen}}
	p.jump(c.emit(&p, 1, 0))
	if len(p) > maxInstructions {
		return nil, errTooLong
	}
	slices.Reverse(p)
	return p, nil
}

// A program holds instructions from last to first. BPF jumps forward only, so every target is known when its jump is added.
type program []bpf.Instruction

// A label is an index in a program.
type label int

func (p *program) first() label { return label(len(*p) - 1) }

// jump makes the program start by going to a label.
func (p *program) jump(to label) label {
	if to != p.first() {
		*p = append(*p, bpf.Jump{Skip: uint32(p.first() - to)})
	}
	return p.first()
}

// near returns a label that leads to the given one, and that a conditional jump can reach even after one more instruction.
func (p *program) near(to label) label {
	if p.first()-to < math.MaxUint8 {
		return to
	}
	return p.jump(to)
}

// A condition is true or false for a frame.
type condition interface {
	// emit adds code that continues at yes or no, and returns its start.
	emit(p *program, yes, no label) label
}

type (
	allOf []condition
	anyOf []condition
	not   struct{ condition }

	// A test runs code and compares register A with value, or with register X if withX is set.
	test struct {
		code  []bpf.Instruction
		is    bpf.JumpTest
		value uint32
		withX bool
	}
)

func (all allOf) emit(p *program, yes, no label) label {
	for _, c := range slices.Backward(all) {
		yes = c.emit(p, yes, no)
	}
	return yes
}

func (some anyOf) emit(p *program, yes, no label) label {
	for _, c := range slices.Backward(some) {
		no = c.emit(p, yes, no)
	}
	return no
}

func (n not) emit(p *program, yes, no label) label { return n.condition.emit(p, no, yes) }

func (t test) emit(p *program, yes, no label) label {
	if len(*p) > maxInstructions { // Compile fails
		return yes
	}
	yes, no = p.near(yes), p.near(no)
	skipTrue, skipFalse := uint8(p.first()-yes), uint8(p.first()-no)
	if t.withX {
		*p = append(*p, bpf.JumpIfX{Cond: t.is, SkipTrue: skipTrue, SkipFalse: skipFalse})
	} else {
		*p = append(*p, bpf.JumpIf{Cond: t.is, Val: t.value, SkipTrue: skipTrue, SkipFalse: skipFalse})
	}
	for _, in := range slices.Backward(t.code) {
		*p = append(*p, in)
	}
	return p.first()
}
