//go:build !purego

#include "textflag.h"

// Y0 to Y7 hold the key stream of 16 blocks, and Y8 a round key. Y9 holds the next two counters in
// little-endian order, Y10 their increment, and Y11 the shuffle that reverses the bytes of a block.

#define EACH(DO) DO(0, Y0); DO(1, Y1); DO(2, Y2); DO(3, Y3); DO(4, Y4); DO(5, Y5); DO(6, Y6); DO(7, Y7)
#define COUNT(i, Y) VPSHUFB Y11, Y9, Y; VPADDQ Y10, Y9, Y9; VPXOR Y8, Y, Y
#define MIDDLE(i, Y) VAESENC Y8, Y, Y
#define LAST(i, Y) VAESENCLAST Y8, Y, Y; VPXOR (32*i)(SI), Y, Y; VMOVDQU Y, (32*i)(DI)
#define ROUND(n, DO) VBROADCASTI128 (16*n)(AX), Y8; EACH(DO)

// func ctr256(keys *roundKeys, dst, src *byte, batches int, high, low uint64)
TEXT ·ctr256(SB), NOSPLIT, $0-48
	MOVQ keys+0(FP), AX
	MOVQ dst+8(FP), DI
	MOVQ src+16(FP), SI
	MOVQ batches+24(FP), DX
	MOVQ high+32(FP), BX
	MOVQ low+40(FP), CX

	VMOVQ       CX, X9
	VPINSRQ     $1, BX, X9, X9
	INCQ        CX
	VPINSRQ     $0, CX, X9, X10
	VINSERTI128 $1, X10, Y9, Y9

	MOVQ        $2, CX
	VMOVQ       CX, X10
	VINSERTI128 $1, X10, Y10, Y10

	MOVQ        $0x08090a0b0c0d0e0f, CX
	MOVQ        $0x0001020304050607, BX
	VMOVQ       CX, X11
	VPINSRQ     $1, BX, X11, X11
	VINSERTI128 $1, X11, Y11, Y11

batch:
	ROUND(0, COUNT)
	ROUND(1, MIDDLE)
	ROUND(2, MIDDLE)
	ROUND(3, MIDDLE)
	ROUND(4, MIDDLE)
	ROUND(5, MIDDLE)
	ROUND(6, MIDDLE)
	ROUND(7, MIDDLE)
	ROUND(8, MIDDLE)
	ROUND(9, MIDDLE)
	ROUND(10, MIDDLE)
	ROUND(11, MIDDLE)
	ROUND(12, MIDDLE)
	ROUND(13, MIDDLE)
	ROUND(14, LAST)
	ADDQ $256, SI
	ADDQ $256, DI
	DECQ DX
	JNZ  batch

	VZEROUPPER
	RET
