#include "textflag.h"

// This file expands a key into the round keys of AES-256 and the powers of the hash key.
//
// GHASH works on byte-reversed blocks. The bits of such a block, read from the top, are the coefficients of a polynomial, so products
// come out one bit too low. fillPowers compensates by multiplying the hash key by x. The products of several blocks with descending
// powers of the key are summed and then reduced once, modulo x^128 + x^7 + x^2 + x + 1, in two steps of 64 bits (Gueron and Kounavis,
// "Intel Carry-Less Multiplication Instruction and its Usage for Computing the GCM Mode").

DATA polynomial<>+0(SB)/8, $0x0000000000000001
DATA polynomial<>+8(SB)/8, $0xc200000000000000
GLOBL polynomial<>(SB), RODATA|NOPTR, $16

// SPREAD adds each 32-bit word of r to all that follow; X3 is scratch.
#define SPREAD(r) \
	VPSLLDQ $4, r, X3 \
	VPXOR   X3, r, r  \
	VPSLLDQ $4, X3, X3 \
	VPXOR   X3, r, r  \
	VPSLLDQ $4, X3, X3 \
	VPXOR   X3, r, r

#define EVEN(rcon, k) \
	VAESKEYGENASSIST $rcon, X1, X2 \
	VPSHUFD $0xff, X2, X2 \
	SPREAD(X0)            \
	VPXOR   X2, X0, X0    \
	VMOVDQU X0, k(AX)

#define ODD(k) \
	VAESKEYGENASSIST $0, X0, X2 \
	VPSHUFD $0xaa, X2, X2 \
	SPREAD(X1)            \
	VPXOR   X2, X1, X1    \
	VMOVDQU X1, k(AX)

// func expand(rounds *[15][16]byte, key *[32]byte)
TEXT ·expand(SB), NOSPLIT, $0-16
	MOVQ    rounds+0(FP), AX
	MOVQ    key+8(FP), SI
	VMOVDQU 0(SI), X0
	VMOVDQU 16(SI), X1
	VMOVDQU X0, 0(AX)
	VMOVDQU X1, 16(AX)
	EVEN(0x01, 32)
	ODD(48)
	EVEN(0x02, 64)
	ODD(80)
	EVEN(0x04, 96)
	ODD(112)
	EVEN(0x08, 128)
	ODD(144)
	EVEN(0x10, 160)
	ODD(176)
	EVEN(0x20, 192)
	ODD(208)
	EVEN(0x40, 224)
	VPXOR   X0, X0, X0
	VPXOR   X1, X1, X1
	VPXOR   X2, X2, X2
	VPXOR   X3, X3, X3
	RET

#define ONE(k) VAESENC k(AX), X0, X0

// func encrypt(rounds *[15][16]byte, dst, src *[16]byte)
TEXT ·encrypt(SB), NOSPLIT, $0-24
	MOVQ    rounds+0(FP), AX
	MOVQ    dst+8(FP), DI
	MOVQ    src+16(FP), SI
	VMOVDQU (SI), X0
	VPXOR   0(AX), X0, X0
	ONE(16)
	ONE(32)
	ONE(48)
	ONE(64)
	ONE(80)
	ONE(96)
	ONE(112)
	ONE(128)
	ONE(144)
	ONE(160)
	ONE(176)
	ONE(192)
	ONE(208)
	VAESENCLAST 224(AX), X0, X0
	VMOVDQU X0, (DI)
	RET

// func multiply(dst, a, b *[16]byte)
TEXT ·multiply(SB), NOSPLIT, $0-24
	MOVQ       dst+0(FP), DI
	MOVQ       a+8(FP), SI
	MOVQ       b+16(FP), DX
	VMOVDQU    polynomial<>(SB), X6
	VMOVDQU    (SI), X0
	VMOVDQU    (DX), X1
	VPCLMULQDQ $0x00, X1, X0, X7
	VPCLMULQDQ $0x01, X1, X0, X8
	VPCLMULQDQ $0x10, X1, X0, X9
	VPXOR      X9, X8, X8
	VPCLMULQDQ $0x11, X1, X0, X9
	VPCLMULQDQ $0x01, X7, X6, X11
	VPSHUFD    $0x4e, X7, X7
	VPXOR      X11, X8, X8
	VPXOR      X7, X8, X8
	VPCLMULQDQ $0x01, X8, X6, X11
	VPSHUFD    $0x4e, X8, X8
	VPXOR      X11, X9, X9
	VPXOR      X8, X9, X9
	VMOVDQU    X9, (DI)
	RET

// func features() uint32
TEXT ·features(SB), NOSPLIT, $0-4
	XORL  AX, AX
	XORL  CX, CX
	CPUID
	CMPL  AX, $7
	MOVL  $0, CX
	JB    done
	MOVL  $7, AX
	CPUID
done:
	MOVL  CX, ret+0(FP)
	RET
