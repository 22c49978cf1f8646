// These macros emulate VAES and VPCLMULQDQ with one 128-bit instruction for each lane. emulate_amd64_test.go puts them before an
// assembly file, and defines:
//
//	MOVE    the instruction that moves a vector of any width that the file uses
//	WHOLE0  the file's widest register that contains X0
//	LANES   TWO_LANES or FOUR_LANES
//
// Like the real instruction, an emulation changes only its destination, and clears the bits above that register's width.

#include "textflag.h"

// The assembly leaves no register free. All calls share this memory, so tests must not run in parallel.
GLOBL first<>(SB), NOPTR, $64
GLOBL second<>(SB), NOPTR, $64
GLOBL saved<>(SB), NOPTR, $64

// SPILL stores the operands and frees X0. Operand a may be in memory. It passes through dst, and so is read at the real width.
#define SPILL(a, b, dst) \
	MOVE b, second<>(SB)  \
	MOVE a, dst           \
	MOVE dst, first<>(SB) \
	MOVE WHOLE0, saved<>(SB)

// FILL restores X0, and loads as many lanes of the result as dst has.
#define FILL(dst) \
	MOVE saved<>(SB), WHOLE0 \
	MOVE second<>(SB), dst

#define ROUND_LANE(op, at) \
	VMOVDQU second<>+at(SB), X0    \
	op      first<>+at(SB), X0, X0 \
	VMOVDQU X0, second<>+at(SB)

#define PRODUCT_LANE(halves, at) \
	VMOVDQU    second<>+at(SB), X0            \
	VPCLMULQDQ halves, first<>+at(SB), X0, X0 \
	VMOVDQU    X0, second<>+at(SB)

#define TWO_LANES(lane, how) \
	lane(how, 0) \
	lane(how, 16)

#define FOUR_LANES(lane, how) \
	TWO_LANES(lane, how) \
	lane(how, 32)        \
	lane(how, 48)

#define EMULATE(lane, how, a, b, dst) \
	SPILL(a, b, dst) \
	LANES(lane, how) \
	FILL(dst)

#define EMULATE_VAESENC(key, state, dst) EMULATE(ROUND_LANE, VAESENC, key, state, dst)
#define EMULATE_VAESENCLAST(key, state, dst) EMULATE(ROUND_LANE, VAESENCLAST, key, state, dst)
#define EMULATE_VPCLMULQDQ(halves, a, b, dst) EMULATE(PRODUCT_LANE, halves, a, b, dst)
