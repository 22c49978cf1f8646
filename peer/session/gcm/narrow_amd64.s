#include "textflag.h"

// This file implements AES-256-GCM for processors without AVX-512, with two blocks per YMM register and sixteen blocks per batch.
// keys_amd64.s explains GHASH, and wide_amd64.s explains how it is interleaved with AES.
//
// A batch starts where the counter is a multiple of sixteen, so its counter blocks differ in four bits that are set without a carry.
// Blocks 0 and 1 of the first batch encrypt no data and are hashed as zeros. Block 1 masks the tag.
//
// The tail of a message is processed as pairs of blocks, a single block and a partial block. For the partial block, the last sixteen
// bytes of the message are read and written again. A shorter message therefore needs accessible memory before its first byte.

// Register usage:
//	AX  schedule                        SI, DI  source and destination
//	BX  the power for the next block of the tail
//	CX  bytes left                      R10 scratch
//	R12 the first two blocks to hash    R13 where the first two blocks go
//	Y0 to Y7   counter blocks, then key stream
//	Y8, Y9, Y10  low, middle and high products; Y8 is the hash after a batch
//	Y11, Y12   ciphertext to hash, bytes reversed
//	Y13 scratch    Y14 round key    Y15 counters, bytes reversed

#define POWERS 256 // offset of H^16, the first power of a batch
#define ROUNDS 512 // offset of the round keys

DATA nreverse<>+0(SB)/8, $0x08090a0b0c0d0e0f
DATA nreverse<>+8(SB)/8, $0x0001020304050607
DATA nreverse<>+16(SB)/8, $0x08090a0b0c0d0e0f
DATA nreverse<>+24(SB)/8, $0x0001020304050607
GLOBL nreverse<>(SB), RODATA|NOPTR, $32

DATA npolynomial<>+0(SB)/8, $0x0000000000000001
DATA npolynomial<>+8(SB)/8, $0xc200000000000000
DATA npolynomial<>+16(SB)/8, $0x0000000000000001
DATA npolynomial<>+24(SB)/8, $0xc200000000000000
GLOBL npolynomial<>(SB), RODATA|NOPTR, $32

DATA zeros<>+0(SB)/8, $0
DATA zeros<>+8(SB)/8, $0
DATA zeros<>+16(SB)/8, $0
DATA zeros<>+24(SB)/8, $0
GLOBL zeros<>(SB), RODATA|NOPTR, $32

// one in the upper half; sixteen in both
DATA upper<>+0(SB)/8, $0
DATA upper<>+8(SB)/8, $0
DATA upper<>+16(SB)/8, $1
DATA upper<>+24(SB)/8, $0
GLOBL upper<>(SB), RODATA|NOPTR, $32

DATA sixteen<>+0(SB)/8, $16
DATA sixteen<>+8(SB)/8, $0
DATA sixteen<>+16(SB)/8, $16
DATA sixteen<>+24(SB)/8, $0
GLOBL sixteen<>(SB), RODATA|NOPTR, $32

// 2, 4 and 8 as a counter block has them
DATA bits<>+0(SB)/8, $0
DATA bits<>+8(SB)/8, $0x0200000000000000
DATA bits<>+16(SB)/8, $0
DATA bits<>+24(SB)/8, $0x0200000000000000
DATA bits<>+32(SB)/8, $0
DATA bits<>+40(SB)/8, $0x0400000000000000
DATA bits<>+48(SB)/8, $0
DATA bits<>+56(SB)/8, $0x0400000000000000
DATA bits<>+64(SB)/8, $0
DATA bits<>+72(SB)/8, $0x0800000000000000
DATA bits<>+80(SB)/8, $0
DATA bits<>+88(SB)/8, $0x0800000000000000
GLOBL bits<>(SB), RODATA|NOPTR, $96

// slide holds VPSHUFB masks that shift bytes within a block and fill it with zeros. The mask at n moves the first n bytes to the end.
// The mask at 32-n moves the last n bytes to the start.
DATA slide<>+0(SB)/8, $0x8080808080808080
DATA slide<>+8(SB)/8, $0x8080808080808080
DATA slide<>+16(SB)/8, $0x0706050403020100
DATA slide<>+24(SB)/8, $0x0f0e0d0c0b0a0908
DATA slide<>+32(SB)/8, $0x8080808080808080
DATA slide<>+40(SB)/8, $0x8080808080808080
GLOBL slide<>(SB), RODATA|NOPTR, $48

// START sets up the registers. R11 points at the nonce, which is read as in wide_amd64.s.
#define START \
	MOVL        (R11), R10               \
	MOVQ        4(R11), R12              \
	MOVQ        R12, R13                 \
	SHLQ        $32, R13                 \
	ORQ         R13, R10                 \
	VMOVQ       R10, X15                 \
	SHRQ        $32, R12                 \
	VPINSRQ     $1, R12, X15, X15        \
	VPSHUFB     nreverse<>(SB), X15, X15 \
	VINSERTI128 $1, X15, Y15, Y15        \
	VPADDD      upper<>(SB), Y15, Y15    \
	VPXOR       Y8, Y8, Y8               \
	VMOVDQU     Y8, hash-64(SP)          \
	LEAQ        zeros<>(SB), R12

// COUNT makes the next sixteen counter blocks and adds the first round key.
#define COUNT \
	VBROADCASTI128 ROUNDS(AX), Y14  \
	VPSHUFB nreverse<>(SB), Y15, Y0 \
	VPADDD  sixteen<>(SB), Y15, Y15 \
	VPXOR   Y14, Y0, Y0             \
	VPXOR   bits<>+0(SB), Y0, Y1    \
	VPXOR   bits<>+32(SB), Y0, Y2   \
	VPXOR   bits<>+32(SB), Y1, Y3   \
	VPXOR   bits<>+64(SB), Y0, Y4   \
	VPXOR   bits<>+64(SB), Y1, Y5   \
	VPXOR   bits<>+64(SB), Y2, Y6   \
	VPXOR   bits<>+64(SB), Y3, Y7

// AES does round k of AES.
#define AES(k) \
	VBROADCASTI128 (ROUNDS+16*k)(AX), Y14 \
	VAESENC Y14, Y0, Y0                   \
	VAESENC Y14, Y1, Y1                   \
	VAESENC Y14, Y2, Y2                   \
	VAESENC Y14, Y3, Y3                   \
	VAESENC Y14, Y4, Y4                   \
	VAESENC Y14, Y5, Y5                   \
	VAESENC Y14, Y6, Y6                   \
	VAESENC Y14, Y7, Y7

#define LAST \
	VBROADCASTI128 (ROUNDS+224)(AX), Y14 \
	VAESENCLAST Y14, Y0, Y0              \
	VAESENCLAST Y14, Y1, Y1              \
	VAESENCLAST Y14, Y2, Y2              \
	VAESENCLAST Y14, Y3, Y3              \
	VAESENCLAST Y14, Y4, Y4              \
	VAESENCLAST Y14, Y5, Y5              \
	VAESENCLAST Y14, Y6, Y6              \
	VAESENCLAST Y14, Y7, Y7

// STREAM fills Y0 to Y7 with key stream.
#define STREAM \
	COUNT   \
	AES(1)  \
	AES(2)  \
	AES(3)  \
	AES(4)  \
	AES(5)  \
	AES(6)  \
	AES(7)  \
	AES(8)  \
	AES(9)  \
	AES(10) \
	AES(11) \
	AES(12) \
	AES(13) \
	LAST

#define CLEAR \
	VPXOR Y8, Y8, Y8 \
	VPXOR Y9, Y9, Y9 \
	VPXOR Y10, Y10, Y10

// LOAD takes four blocks to hash.
#define LOAD(a, b) \
	VMOVDQU a, Y11                   \
	VMOVDQU b, Y12                   \
	VPSHUFB nreverse<>(SB), Y11, Y11 \
	VPSHUFB nreverse<>(SB), Y12, Y12

// OUTER adds the low and high products of two blocks with the powers at p.
#define OUTER(b, p) \
	VPCLMULQDQ $0x00, (POWERS+p)(AX), b, Y13 \
	VPXOR      Y13, Y8, Y8                   \
	VPCLMULQDQ $0x11, (POWERS+p)(AX), b, Y13 \
	VPXOR      Y13, Y10, Y10

// MIDDLE adds Karatsuba's middle products for the four blocks in Y11 and Y12 and the powers at p. The low and high products must be
// added to their sum once.
#define MIDDLE(p) \
	VPUNPCKLQDQ Y12, Y11, Y13              \
	VPUNPCKHQDQ Y12, Y11, Y11              \
	VPXOR       Y13, Y11, Y11              \
	VPCLMULQDQ  $0x00, (p/2)(AX), Y11, Y13 \
	VPXOR       Y13, Y9, Y9                \
	VPCLMULQDQ  $0x11, (p/2)(AX), Y11, Y13 \
	VPXOR       Y13, Y9, Y9

// REDUCE leaves the sum of products, reduced and with its halves added, in X8;
// the upper half of Y8 is 0.
#define REDUCE \
	VPCLMULQDQ   $0x10, npolynomial<>(SB), Y8, Y13 \
	VPSHUFD      $0x4e, Y8, Y8                     \
	VPXOR        Y13, Y9, Y9                       \
	VPXOR        Y8, Y9, Y9                        \
	VPCLMULQDQ   $0x10, npolynomial<>(SB), Y9, Y13 \
	VPSHUFD      $0x4e, Y9, Y9                     \
	VPXOR        Y13, Y10, Y10                     \
	VPXOR        Y9, Y10, Y10                      \
	VEXTRACTI128 $1, Y10, X13                      \
	VPXOR        X13, X10, X8

// STREAMHASH does STREAM and hashes sixteen blocks: the first two at R12, and the others at their offsets from at(p). The blocks that
// depend on the running hash come last, so that the others need not wait for it.
#define STREAMHASH(at, p) \
	COUNT                          \
	CLEAR                          \
	LOAD((at+64)(p), (at+96)(p))   \
	AES(1)                         \
	OUTER(Y11, 64)                 \
	AES(2)                         \
	OUTER(Y12, 96)                 \
	AES(3)                         \
	MIDDLE(64)                     \
	LOAD((at+128)(p), (at+160)(p)) \
	AES(4)                         \
	OUTER(Y11, 128)                \
	AES(5)                         \
	OUTER(Y12, 160)                \
	AES(6)                         \
	MIDDLE(128)                    \
	LOAD((at+192)(p), (at+224)(p)) \
	AES(7)                         \
	OUTER(Y11, 192)                \
	AES(8)                         \
	OUTER(Y12, 224)                \
	AES(9)                         \
	MIDDLE(192)                    \
	LOAD((R12), (at+32)(p))        \
	VPXOR   hash-64(SP), Y11, Y11  \
	AES(10)                        \
	OUTER(Y11, 0)                  \
	AES(11)                        \
	OUTER(Y12, 32)                 \
	AES(12)                        \
	MIDDLE(0)                      \
	AES(13)                        \
	VPXOR   Y8, Y9, Y9             \
	VPXOR   Y10, Y9, Y9            \
	REDUCE                         \
	VMOVDQU Y8, hash-64(SP)        \
	LAST

#define XOR(r, at) \
	VPXOR   at(SI), r, r \
	VMOVDQU r, at(DI)

// REST encrypts or decrypts a batch except its first two blocks.
#define REST \
	XOR(Y1, 32)   \
	XOR(Y2, 64)   \
	XOR(Y3, 96)   \
	XOR(Y4, 128)  \
	XOR(Y5, 160)  \
	XOR(Y6, 192)  \
	XOR(Y7, 224)  \
	ADDQ $256, SI \
	ADDQ $256, DI \
	SUBQ $256, CX

// BEHIND treats the first batch as a whole one, as if two blocks preceded the message.
#define BEHIND \
	SUBQ $32, SI \
	SUBQ $32, DI \
	ADDQ $32, CX

// SHIFT drops the first two blocks of key stream.
#define SHIFT \
	VMOVDQA Y1, Y0 \
	VMOVDQA Y2, Y1 \
	VMOVDQA Y3, Y2 \
	VMOVDQA Y4, Y3 \
	VMOVDQA Y5, Y4 \
	VMOVDQA Y6, Y5 \
	VMOVDQA Y7, Y6

// ADD adds the hash so far, which is in Y12 once, to Y11 and the products of that with
// the powers at BX. b and t are Y11 and Y13, or X11 and X13 for a single block.
#define ADD(b, t) \
	VPXOR      Y12, Y11, Y11     \
	VPXOR      Y12, Y12, Y12     \
	VPCLMULQDQ $0x00, (BX), b, t \
	VPXOR      Y13, Y8, Y8       \
	VPCLMULQDQ $0x11, (BX), b, t \
	VPXOR      Y13, Y10, Y10     \
	VPCLMULQDQ $0x01, (BX), b, t \
	VPXOR      Y13, Y9, Y9       \
	VPCLMULQDQ $0x10, (BX), b, t \
	VPXOR      Y13, Y9, Y9

#define ADVANCE(n) \
	ADDQ $n, BX \
	ADDQ $n, SI \
	ADDQ $n, DI \
	SUBQ $n, CX

// END processes the last CX bytes, less than a batch, computes the tag, and clears keys from registers and the stack. The ciphertext
// is in y or its lower half x: Y0 to seal, Y11 to open.
#define END(y, x) \
	LEAQ         ROUNDS(AX), BX           \
	LEAQ         31(CX), R10              \
	ANDQ         $~15, R10                \
	SUBQ         R10, BX                  \
	VMOVDQA      Y8, Y12                  \
	CLEAR                                 \
	TESTQ        CX, CX                   \
	JZ           lengths                  \
	VMOVDQU      -16(SI)(CX*1), X15       \
	SUBQ         $32, CX                  \
	JB           block                    \
pair:                                         \
	VMOVDQU      (SI), Y11                \
	VPXOR        Y11, Y0, Y0              \
	VMOVDQU      Y0, (DI)                 \
	VPSHUFB      nreverse<>(SB), y, Y11   \
	ADD(Y11, Y13)                         \
	SHIFT                                 \
	ADVANCE(32)                           \
	JAE          pair                     \
block:                                        \
	ADDQ         $16, CX                  \
	JNC          part                     \
	VEXTRACTI128 $1, Y0, X14              \
	VMOVDQU      (SI), X11                \
	VPXOR        X11, X0, X0              \
	VMOVDQU      X0, (DI)                 \
	VPSHUFB      nreverse<>(SB), x, X11   \
	ADD(X11, X13)                         \
	VMOVDQA      X14, X0                  \
	ADVANCE(16)                           \
part:                                         \
	ADDQ         $16, CX                  \
	JZ           lengths                  \
	LEAQ         slide<>(SB), R10         \
	VMOVDQU      (R10)(CX*1), X14         \
	SUBQ         CX, R10                  \
	VMOVDQA      X15, X11                 \
	VPSHUFB      X14, X0, X0              \
	VPXOR        X15, X0, X0              \
	VPSHUFB      32(R10), x, X11          \
	VPSHUFB      nreverse<>(SB), X11, X11 \
	ADD(X11, X13)                         \
	VMOVDQU      -16(DI)(CX*1), X11       \
	VPBLENDVB    X14, X11, X0, X0         \
	VMOVDQU      X0, -16(DI)(CX*1)        \
lengths:                                      \
	MOVQ         n+24(FP), R10            \
	SHLQ         $3, R10                  \
	VMOVQ        R10, X11                 \
	LEAQ         (ROUNDS-16)(AX), BX      \
	ADD(X11, X13)                         \
	REDUCE                                \
	VPSHUFB      nreverse<>(SB), X8, X8   \
	VPXOR        mask-16(SP), X8, X8      \
	VMOVDQU      X8, (DX)                 \
	VPXOR        Y0, Y0, Y0               \
	VMOVDQU      Y0, hash-64(SP)          \
	VMOVDQU      Y0, mask-32(SP)          \
	VZEROALL

// func sealNarrow(s *schedule, dst, src *byte, n int, nonce *[12]byte, tag *[16]byte)
TEXT ·sealNarrow(SB), NOSPLIT, $64-48
	MOVQ    s+0(FP), AX
	MOVQ    dst+8(FP), DI
	MOVQ    src+16(FP), SI
	MOVQ    n+24(FP), CX
	MOVQ    nonce+32(FP), R11
	MOVQ    tag+40(FP), DX
	START
	STREAM
	VMOVDQU Y0, mask-32(SP)
	CMPQ    CX, $224
	JB      short
	BEHIND
	JMP     first
loop:
	MOVQ    DI, R12
	XOR(Y0, 0)
first:
	REST
	STREAMHASH(-256, DI)
	CMPQ    CX, $256
	JAE     loop
	JMP     end
short:
	SHIFT
end:
	END(Y0, X0)
	RET

// func openNarrow(s *schedule, dst, src *byte, n int, nonce *[12]byte, tag *[16]byte)
TEXT ·openNarrow(SB), NOSPLIT, $64-48
	MOVQ    s+0(FP), AX
	MOVQ    dst+8(FP), DI
	MOVQ    src+16(FP), SI
	MOVQ    n+24(FP), CX
	MOVQ    nonce+32(FP), R11
	MOVQ    tag+40(FP), DX
	START
	CMPQ    CX, $224
	JB      rest
	BEHIND
	LEAQ    mask-32(SP), R13
loop:
	STREAMHASH(0, SI)
	VPXOR   (R12), Y0, Y0
	VMOVDQU Y0, (R13)
	REST
	MOVQ    SI, R12
	MOVQ    DI, R13
	CMPQ    CX, $256
	JAE     loop
	TESTQ   CX, CX
	JZ      end
rest:
	STREAM
	CMPQ    CX, n+24(FP)
	JNE     end
	VMOVDQU Y0, mask-32(SP)
	SHIFT
end:
	END(Y11, X11)
	RET
