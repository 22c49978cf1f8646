package pcapfilter

import (
	"errors"
	"math"
	"slices"
	"strconv"

	"golang.org/x/net/bpf"
)

const scratchCells = 16 // of the BPF machine

var comparisons = map[string]bpf.JumpTest{
	"=": bpf.JumpEqual, "==": bpf.JumpEqual, "!=": bpf.JumpNotEqual,
	"<": bpf.JumpLessThan, "<=": bpf.JumpLessOrEqual, ">": bpf.JumpGreaterThan, ">=": bpf.JumpGreaterOrEqual,
}

// operators holds the binary operators. A higher level binds more tightly. Level 0 stands for the two that have no precedence in tcpdump:
// they take the operand before them, and everything after them.
var operators = map[string]struct {
	op    bpf.ALUOp
	level int
}{
	"%": {bpf.ALUOpMod, 0}, "^": {bpf.ALUOpXor, 0}, "|": {bpf.ALUOpOr, 1}, "&": {bpf.ALUOpAnd, 2},
	"<<": {bpf.ALUOpShiftLeft, 3}, ">>": {bpf.ALUOpShiftRight, 3},
	"+": {bpf.ALUOpAdd, 4}, "-": {bpf.ALUOpSub, 4}, "*": {bpf.ALUOpMul, 5}, "/": {bpf.ALUOpDiv, 5},
}

var constants = map[string]uint32{
	"tcpflags": 13, "tcp-fin": 1, "tcp-syn": 2, "tcp-rst": 4, "tcp-push": 8, "tcp-ack": 16, "tcp-urg": 32, "tcp-ece": 64, "tcp-cwr": 128,
	"icmptype": 0, "icmpcode": 1, "icmp-echoreply": 0, "icmp-unreach": 3, "icmp-redirect": 5, "icmp-echo": 8, "icmp-timxceed": 11,
	"icmp6type": 0, "icmp6code": 1, "icmp6-destinationunreach": 1, "icmp6-packettoobig": 2, "icmp6-timeexceeded": 3,
	"icmp6-echo": 128, "icmp6-echoreply": 129, "icmp6-routersolicit": 133, "icmp6-routeradvert": 134,
	"icmp6-neighborsolicit": 135, "icmp6-neighboradvert": 136,
}

// An operand is code that leaves a number in register A.
type operand struct {
	code  []bpf.Instruction
	cells int   // it overwrites the scratch cells below this number
	needs allOf // the frames that have the headers that it reads
}

func length() []bpf.Instruction { return []bpf.Instruction{bpf.LoadExtension{Num: bpf.ExtLen}} }

func (o operand) then(code ...bpf.Instruction) operand {
	o.code = slices.Concat(o.code, code)
	return o
}

func (o operand) constant() (uint32, bool) {
	c, ok := o.code[0].(bpf.LoadConstant)
	return c.Val, ok && len(o.code) == 1
}

// with returns code that leaves o in register A and right in register X.
func (o operand) with(right operand) (operand, error) {
	cell := right.cells
	if cell >= scratchCells {
		return o, errTooDeep
	}
	o = o.then(bpf.StoreScratch{Src: bpf.RegA, N: cell}).then(right.code...).then(bpf.TAX{}, bpf.LoadScratch{Dst: bpf.RegA, N: cell})
	o.cells, o.needs = max(o.cells, cell+1), slices.Concat(o.needs, right.needs)
	return o, nil
}

func (o operand) apply(op bpf.ALUOp, right operand) (operand, error) {
	n, constant := right.constant()
	switch {
	case !constant:
		o, err := o.with(right)
		return o.then(bpf.ALUOpX{Op: op}), err
	case n == 0 && (op == bpf.ALUOpDiv || op == bpf.ALUOpMod):
		return o, errors.New("it divides by zero")
	case n > 31 && (op == bpf.ALUOpShiftLeft || op == bpf.ALUOpShiftRight):
		return o, errors.New("it shifts by more than 31 bits")
	}
	return o.then(bpf.ALUOpConstant{Op: op, Val: n}), nil
}

func (p *parser) comparison() (condition, error) {
	left, err := p.arithmetic(0)
	if err != nil {
		return nil, err
	}
	is, ok := comparisons[p.peek(0)]
	if !ok {
		return nil, p.expected("a comparison such as != 0")
	}
	p.next()
	right, err := p.arithmetic(0)
	if err != nil {
		return nil, err
	}
	n, constant := right.constant()
	if !constant {
		left, err = left.with(right)
	}
	return allOf{left.needs, test{code: left.code, is: is, value: n, withX: !constant}}, err
}

// arithmetic reads operands that are joined by operators above a level.
func (p *parser) arithmetic(above int) (operand, error) {
	if p.depth++; p.depth > maxDepth {
		return operand{}, errTooDeep
	}
	defer func() { p.depth-- }()
	left, err := p.operand()
	for err == nil {
		o, ok := operators[p.peek(0)]
		if !ok || o.level != 0 && o.level <= above {
			break
		}
		p.next()
		var right operand
		if right, err = p.arithmetic(o.level); err == nil {
			left, err = left.apply(o.op, right)
		}
	}
	return left, err
}

func (p *parser) operand() (operand, error) {
	word := p.peek(0)
	switch {
	case p.accept("len") != "":
		return operand{code: length()}, nil
	case p.accept("(") != "":
		o, err := p.arithmetic(0)
		if err != nil {
			return o, err
		}
		return o, p.expect(")")
	case p.peek(1) == "[" && (word == "ether" || protocol(word) != nil):
		return p.field()
	}
	n, named := constants[word]
	var err error
	if named {
		p.next()
	} else if n, err = p.number("", math.MaxUint32); err != nil {
		err = p.expected("a number, len, or a field such as tcp[13]")
	}
	return operand{code: []bpf.Instruction{bpf.LoadConstant{Dst: bpf.RegA, Val: n}}}, err
}

// field reads PROTOCOL[OFFSET] or PROTOCOL[OFFSET:SIZE].
func (p *parser) field() (operand, error) {
	name, _ := p.next(), p.next()
	o, err := p.arithmetic(0)
	if err != nil {
		return o, err
	}
	size := 1
	if p.accept(":") != "" {
		if size, _ = strconv.Atoi(p.accept("1", "2", "4")); size == 0 {
			return o, p.expected("a size of 1, 2 or 4")
		}
	}
	start := uint32(networkAt)
	switch {
	case name == "ether":
		start = 0
	case etherTypes[name] != 0:
		o.needs = append(o.needs, network(name))
	case name == "icmp6":
		start, o.needs = transportV6, append(o.needs, network("ip6"), nextHeader(ipProtocols[name]))
	default:
		o.needs = append(o.needs, protocolV4(ipProtocols[name]), firstFragment())
		o = o.then(bpf.LoadMemShift{Off: networkAt}, bpf.ALUOpX{Op: bpf.ALUOpAdd})
	}
	return o.then(bpf.TAX{}, bpf.LoadIndirect{Off: start, Size: size}), p.expect("]")
}
