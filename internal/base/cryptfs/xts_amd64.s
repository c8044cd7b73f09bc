//go:build !purego

// Why Redoubt has its own assembly: every read and write of a failed-over disk passes through XTS.
// The standard library has no XTS. golang.org/x/crypto/xts calls cipher.Block once for each 16 bytes
// and computes the tweaks byte by byte, so the processor never works on several blocks at once.
// These routines do, and the tests compare their output with that package's.

#include "textflag.h"

// func subWord(w uint32) uint32
TEXT ·subWord(SB), NOSPLIT, $0-12
	MOVL            w+0(FP), AX
	MOVD            AX, X0
	PSHUFD          $0, X0, X0
	AESKEYGENASSIST $0, X0, X0
	MOVD            X0, AX
	MOVL            AX, ret+8(FP)
	RET

// func invMixColumns(key *[4]uint32)
TEXT ·invMixColumns(SB), NOSPLIT, $0-8
	MOVQ   key+0(FP), AX
	MOVOU  (AX), X0
	AESIMC X0, X0
	MOVOU  X0, (AX)
	RET

// The macros below are expanded twice: for registers of one block, and of two blocks (LANES).
// A0 to A3 hold the data, T0 to T3 its tweaks, and NEXT the first tweak of the next sector.
// AX and BX point to the round keys of the data and of the tweak. CX is the sector's number.

// TIMES multiplies each block of from by x^n in GF(2^128).
#define TIMES(n, from, to) \
	VPSRLQ     $(64-n), from, U; \
	VPCLMULQDQ $1, POLY, U, W;   \
	VPSLLDQ    $8, U, U;         \
	VPSLLQ     $(n), from, to;   \
	VPXOR      U, to, to;        \
	VPXOR      W, to, to

// AES applies the 15 round keys through STEP.
#define AES(STEP, ROUND, LAST) \
	STEP(VPXOR, 0);   STEP(ROUND, 16);  STEP(ROUND, 32);  STEP(ROUND, 48);  STEP(ROUND, 64);  \
	STEP(ROUND, 80);  STEP(ROUND, 96);  STEP(ROUND, 112); STEP(ROUND, 128); STEP(ROUND, 144); \
	STEP(ROUND, 160); STEP(ROUND, 176); STEP(ROUND, 192); STEP(ROUND, 208); STEP(LAST, 224)

#define TWEAK_STEP(OP, at) LOAD at(BX), KEY; OP KEY, NEXT, NEXT
#define DATA_STEP(OP, at) LOAD at(AX), KEY; OP KEY, A0, A0; OP KEY, A1, A1; OP KEY, A2, A2; OP KEY, A3, A3

// NEXT_TWEAK encrypts the sector's number, and increments it.
#define NEXT_TWEAK \
	VMOVQ CX, X12; \
	FILL(X12, NEXT); \
	AES(TWEAK_STEP, VAESENC, VAESENCLAST); \
	INCQ CX

#define READ(i, A, T) VPXOR (16*LANES*i)(SI), T, A
#define WRITE(i, A, T) VPXOR T, A, A; VMOVDQU A, (16*LANES*i)(DI); TIMES(4*LANES, T, T)

// XTS processes DX sectors from SI to DI.
#define XTS(ROUND, LAST) \
	MOVQ  $0x87, R8; \
	VMOVQ R8, X11; \
	FILL(X11, POLY); \
	NEXT_TWEAK; \
sector: \
	FIRST_TWEAKS; \
	TIMES(LANES, T0, T1); TIMES(2*LANES, T0, T2); TIMES(3*LANES, T0, T3); \
	NEXT_TWEAK; \
	MOVQ $(8/LANES), R8; \
blocks: \
	READ(0, A0, T0); READ(1, A1, T1); READ(2, A2, T2); READ(3, A3, T3); \
	AES(DATA_STEP, ROUND, LAST); \
	WRITE(0, A0, T0); WRITE(1, A1, T1); WRITE(2, A2, T2); WRITE(3, A3, T3); \
	ADDQ $(64*LANES), SI; \
	ADDQ $(64*LANES), DI; \
	DECQ R8; \
	JNZ  blocks; \
	DECQ DX; \
	JNZ  sector; \
	VZEROUPPER

#define LANES 1
#define LOAD VMOVDQU
#define FILL(low, all) NOP
#define FIRST_TWEAKS VMOVDQA NEXT, T0
#define A0 X0
#define A1 X1
#define A2 X2
#define A3 X3
#define T0 X4
#define T1 X5
#define T2 X6
#define T3 X7
#define KEY X8
#define U X9
#define W X10
#define POLY X11
#define NEXT X12

// func encrypt128(data, tweak *roundKeys, dst, src *byte, sectors int, first uint64)
TEXT ·encrypt128(SB), NOSPLIT, $0-48
	MOVQ data+0(FP), AX
	MOVQ tweak+8(FP), BX
	MOVQ dst+16(FP), DI
	MOVQ src+24(FP), SI
	MOVQ sectors+32(FP), DX
	MOVQ first+40(FP), CX
	XTS(VAESENC, VAESENCLAST)
	RET

// func decrypt128(data, tweak *roundKeys, dst, src *byte, sectors int, first uint64)
TEXT ·decrypt128(SB), NOSPLIT, $0-48
	MOVQ data+0(FP), AX
	MOVQ tweak+8(FP), BX
	MOVQ dst+16(FP), DI
	MOVQ src+24(FP), SI
	MOVQ sectors+32(FP), DX
	MOVQ first+40(FP), CX
	XTS(VAESDEC, VAESDECLAST)
	RET

#undef LANES
#undef LOAD
#undef FILL
#undef FIRST_TWEAKS
#undef A0
#undef A1
#undef A2
#undef A3
#undef T0
#undef T1
#undef T2
#undef T3
#undef KEY
#undef U
#undef W
#undef POLY
#undef NEXT

#define LANES 2
#define LOAD VBROADCASTI128
#define FILL(low, all) VINSERTI128 $1, low, all, all
#define FIRST_TWEAKS TIMES(1, NEXT, T0); VPBLENDD $0x0f, NEXT, T0, T0
#define A0 Y0
#define A1 Y1
#define A2 Y2
#define A3 Y3
#define T0 Y4
#define T1 Y5
#define T2 Y6
#define T3 Y7
#define KEY Y8
#define U Y9
#define W Y10
#define POLY Y11
#define NEXT Y12

// func encrypt256(data, tweak *roundKeys, dst, src *byte, sectors int, first uint64)
TEXT ·encrypt256(SB), NOSPLIT, $0-48
	MOVQ data+0(FP), AX
	MOVQ tweak+8(FP), BX
	MOVQ dst+16(FP), DI
	MOVQ src+24(FP), SI
	MOVQ sectors+32(FP), DX
	MOVQ first+40(FP), CX
	XTS(VAESENC, VAESENCLAST)
	RET

// func decrypt256(data, tweak *roundKeys, dst, src *byte, sectors int, first uint64)
TEXT ·decrypt256(SB), NOSPLIT, $0-48
	MOVQ data+0(FP), AX
	MOVQ tweak+8(FP), BX
	MOVQ dst+16(FP), DI
	MOVQ src+24(FP), SI
	MOVQ sectors+32(FP), DX
	MOVQ first+40(FP), CX
	XTS(VAESDEC, VAESDECLAST)
	RET
