package track

import (
	"encoding/binary"
	"math/bits"
	"slices"

	"github.com/cilium/ebpf/asm"
)

// These are values of the kernel's enum req_op. Those that change data are odd.
const (
	opDiscard     = 3
	opWriteZeroes = 9 // the last one that changes only the request's sectors
	opDriverIn    = 34
	opDriverOut   = 35
)

const (
	maxRanges = 256 // of one discard, for NVMe and virtio
	// coarseFrom is the number of blocks from which a write uses coarse bits.
	coarseFrom = 256
	// maxWords is the number of coarse words that the largest request, of 4 GiB, can touch.
	maxWords = 257
)

// program returns the program for an event. In the comments below, a device is its sequence number,
// and a span has the format of entrySpan.
func program(k *kernelTypes, e event) asm.Instructions {
	record := recordEnd
	if e == issue {
		record = recordStart
	}
	code := slices.Concat(
		define("redoubt_"+string(e), 0, func(f *function) { handleRequest(f, k, e) }),
		define("record", 5, record),
		define("mark", 3, markSpan),
		define("fill", 4, fillBits),
		define("set", 4, setWord))
	if e != issue {
		code = append(code, define("completed", 2, markCompleted)...)
	}
	return code
}

// handleRequest calls record for each range that a request changes.
func handleRequest(f *function, k *kernelTypes, e event) {
	const (
		request, device, op, gendisk = r6, r7, r8, r9
		bio, ranges                  = r6, r8

		unfinished = stackVariables // the number of bytes that stay in flight
		name       = unfinished - nameBytes/8
	)
	nameOffset := k.offset("gendisk.disk_name", nameBytes)
	returnUnlessNVMe := []asm.Instruction{asm.LoadMem(r1, gendisk, nameOffset, asm.Word),
		asm.JNE.Imm(r1, int32(binary.NativeEndian.Uint32([]byte("nvme"))), "return")}

	f.do(load(request, r1, 0), k.field(op, request, "request.cmd_flags", asm.Word), asm.And.Imm(op, 0xff),
		asm.JEq.Imm(op, 0, "return")) // a read
	if e == complete {
		f.do(k.field(r2, request, "request.__data_len", asm.Word), load(r3, r1, 2), asm.Mov.Reg32(r3, r3), asm.Sub.Reg(r2, r3))
	} else {
		f.do(asm.Mov.Imm(r2, 0))
	}
	f.do(store(stack, unfinished, r2),
		k.field(r1, request, "request.q", asm.DWord), k.field(gendisk, r1, "request_queue.disk", asm.DWord),
		k.field(device, gendisk, "gendisk.diskseq", asm.DWord))
	judgeSCSICommand(f, k, request, op, gendisk, name)
	f.do(asm.JSet.Imm(op, 1, "write"))
	// An NVMe pass-through command without data, such as Write Zeroes, looks like a read.
	f.do(asm.JNE.Imm(op, opDriverIn, "return"), k.field(r1, request, "request.__data_len", asm.Word), asm.JNE.Imm(r1, 0, "return"))
	f.do(returnUnlessNVMe...)

	f.label("write")
	f.findDisk(device, "untracked")
	f.do(asm.JGT.Imm(op, opWriteZeroes, "lost"), asm.JNE.Imm(op, opDiscard, "contiguous"),
		k.field(r1, request, "request.q", asm.DWord), k.field(r1, r1, "request_queue.limits.max_discard_segments", asm.Half),
		asm.JGT.Imm(r1, 1, "scattered"))

	record := func(key asm.Register, sector, size string) {
		// The kernel accepts the difference of two addresses as an integer, but not an address.
		f.do(mov(r1, device), mov(r2, key), asm.Sub.Reg(r2, gendisk), k.field(r3, key, sector, asm.DWord), k.field(r4, key, size, asm.Word),
			load(asm.R5, stack, unfinished), asm.Call.Label("record"))
	}
	f.label("contiguous")
	record(request, "request.__sector", "request.__data_len")
	f.do(asm.Ja.Label("return"))

	f.label("scattered")
	f.do(k.field(bio, request, "request.bio", asm.DWord), asm.Mov.Imm(ranges, 0))
	f.label("next")
	f.do(asm.JEq.Imm(bio, 0, "return"), asm.JEq.Imm(ranges, maxRanges, "lost"))
	record(bio, "bio.bi_iter.bi_sector", "bio.bi_iter.bi_size")
	f.do(k.field(bio, bio, "bio.bi_next", asm.DWord), asm.Add.Imm(ranges, 1), asm.Ja.Label("next"))

	f.label("lost")
	f.findDisk(device, "return")
	f.findHeader(r0)
	f.increment(headerLosses)
	f.do(asm.Ja.Label("return"))

	f.label("untracked")
	f.do(returnUnlessNVMe...)
	f.do(asm.LoadMapPtr(r1, 0).WithReference(untrackedMap))
	f.lookup(device, asm.DWord, "report")
	f.do(asm.Ja.Label("return"))
	f.label("report")
	for i := range int16(nameBytes / 4) {
		f.do(asm.LoadMem(r1, gendisk, nameOffset+i*4, asm.Word), asm.StoreMem(stack, name*8+i*4, r1, asm.Word))
	}
	f.do(asm.LoadMapPtr(r1, 0).WithReference(untrackedMap), mov(r2, stack), asm.Add.Imm(r2, stackKey*8),
		mov(r3, stack), asm.Add.Imm(r3, name*8), asm.Mov.Imm(r4, 0), asm.FnMapUpdateElem.Call())
}

// toSpan sets span to the blocks of the r4 bytes from sector r3. Without bytes, it jumps to the label empty.
func toSpan(f *function, span asm.Register, empty string) {
	f.do(asm.Mov.Imm(span, 0), asm.JEq.Imm(r4, 0, empty),
		mov(span, r3), asm.RSh.Imm(span, 3), asm.LSh.Imm(span, spanBits),
		asm.And.Imm(r3, 7), asm.LSh.Imm(r3, 9), asm.Add.Reg(r4, r3), asm.Add.Imm(r4, 4095), asm.RSh.Imm(r4, 12),
		asm.Or.Reg(span, r4))
}

// findEntry jumps to the label "found" with the entry of key. If there is none, r0 is the key's row.
func findEntry(f *function, entry, device, key asm.Register) {
	f.findDisk(device, "return")
	f.do(asm.LoadImm(r2, 0x61c8864680b583eb, asm.DWord), asm.Mul.Reg(r2, key), asm.RSh.Imm(r2, 64-tableBits), asm.Add.Imm(r2, 1))
	f.findRow(r0)
	f.do(mov(entry, r0))
	for range rowEntries {
		f.do(load(r1, entry, entryKey), asm.JEq.Reg(r1, key, "found"), asm.Add.Imm(entry, 8))
	}
}

// recordStart is record(device, key, sector, bytes) for a write that is issued.
func recordStart(f *function) {
	const device, key, span, entry = r6, r7, r8, r9
	f.do(mov(device, r1), mov(key, r2))
	toSpan(f, span, "return")
	findEntry(f, entry, device, key)
	f.do(mov(entry, r0))
	for range rowEntries {
		f.do(asm.Mov.Imm(r0, 0), atomically(asm.CmpXchg, entry, entryKey, key), asm.JEq.Imm(r0, 0, "found"), asm.Add.Imm(entry, 8))
	}
	f.findDisk(device, "return")
	f.findHeader(r0)
	f.increment(headerFull)
	f.do(asm.Ja.Label("mark"))

	f.label("found")
	f.do(asm.Mov.Imm(r1, 0), store(entry, entrySeen, r1), mov(r1, span), atomically(asm.Xchg, entry, entrySpan, r1))
	f.label("mark")
	f.do(mov(r1, device), mov(r2, span), asm.Mov.Imm(r3, issued), asm.Call.Label("mark"))
}

// recordEnd is record(device, key, sector, bytes, unfinished) for a write that is completed or requeued.
func recordEnd(f *function) {
	const device, key, span, entry, unfinished = r6, r7, r8, r9, r9
	f.do(mov(device, r1), mov(key, r2), mov(unfinished, asm.R5))
	toSpan(f, span, "remove")
	f.do(mov(r2, span), asm.Call.Label("completed"), asm.JSGT.Imm(unfinished, 0, "return"))
	f.label("remove")
	findEntry(f, entry, device, key)
	f.do(asm.Ja.Label("return"))

	// When an NVMe path fails, its requests are emptied before they complete.
	f.label("found")
	f.do(load(r2, entry, entrySpan), asm.JEq.Reg(r2, span, "free"), mov(r1, device), asm.Call.Label("completed"))
	f.label("free")
	f.do(asm.Mov.Imm(r1, 0), store(entry, entrySpan, r1), atomically(asm.Xchg, entry, entryKey, r1))
}

// markCompleted is completed(device, span).
func markCompleted(f *function) {
	const device, span, round = r6, r7, r8
	mark := []asm.Instruction{mov(r1, device), mov(r2, span), mov(r3, round), asm.And.Imm(r3, 1), asm.Call.Label("mark")}
	f.do(mov(device, r1), mov(span, r2), asm.JEq.Imm(span, 0, "return"))
	f.loadRound(round)
	f.do(mark...)
	f.loadRound(r1)
	f.do(asm.JEq.Reg(r1, round, "return"), asm.Add.Imm(round, 1))
	f.do(mark...)
}

// markSpan is mark(device, span, bitmap).
func markSpan(f *function) {
	const device, first, last, blocks, which = r6, r7, r8, r9, stackVariables
	fill := func(bounds ...asm.Instruction) {
		f.do(mov(r1, device), load(r2, stack, which), mov(r3, first), mov(r4, last))
		f.do(append(bounds, asm.Call.Label("fill"))...)
	}
	f.do(mov(device, r1), store(stack, which, r3), mov(first, r2), asm.RSh.Imm(first, spanBits),
		mov(last, r2), asm.And.Imm(last, 1<<spanBits-1), asm.Add.Reg(last, first), asm.Sub.Imm(last, 1))
	f.findDisk(device, "return")
	f.findHeader(r0)
	f.do(load(blocks, r0, headerBlocks), asm.JLT.Reg(last, blocks, "inside"))
	f.increment(headerLosses) // The disk has grown.
	f.do(asm.Ja.Label("return"))

	f.label("inside")
	f.do(mov(r1, last), asm.Sub.Reg(r1, first), asm.JLT.Imm(r1, coarseFrom, "rest"))
	// Fill the first word, then the coarse bits of the words in between, and then the last word.
	fill(mov(r4, first), asm.Or.Imm(r4, 63))
	fill(asm.RSh.Imm(r3, 6), asm.Add.Reg(r3, blocks), asm.Add.Imm(r3, 1), asm.RSh.Imm(r4, 6), asm.Add.Reg(r4, blocks), asm.Sub.Imm(r4, 1))
	f.do(mov(first, last), asm.And.Imm(first, ^63))
	f.label("rest")
	fill()
}

// fillBits is fill(device, bitmap, first, last), which does the same as bitmap.fill.
func fillBits(f *function) {
	const word, mask, lastWord, turns = r6, r7, r8, r9
	const device, which, lastMask = stackVariables, stackVariables - 1, stackVariables - 2
	set := []asm.Instruction{load(r1, stack, device), load(r2, stack, which), mov(r3, word), mov(r4, mask), asm.Call.Label("set")}
	f.do(store(stack, device, r1), store(stack, which, r2), asm.Mov.Imm(turns, 0),
		mov(word, r3), asm.RSh.Imm(word, 6), asm.And.Imm(r3, 63), asm.Mov.Imm(mask, -1), asm.LSh.Reg(mask, r3),
		mov(lastWord, r4), asm.RSh.Imm(lastWord, 6),
		asm.And.Imm(r4, 63), asm.Mov.Imm(r1, 2), asm.LSh.Reg(r1, r4), asm.Sub.Imm(r1, 1), store(stack, lastMask, r1))
	f.label("next")
	f.do(asm.JEq.Reg(word, lastWord, "last"))
	f.do(set...)
	f.do(asm.Mov.Imm(mask, -1), asm.Add.Imm(word, 1), asm.Add.Imm(turns, 1), asm.JLT.Imm(turns, maxWords, "next"))
	f.label("last")
	f.do(load(r1, stack, lastMask), asm.And.Reg(mask, r1))
	f.do(set...)
}

// setWord is set(device, bitmap, word, mask), which does the same as bitmap.set.
func setWord(f *function) {
	const disk, place, word, position, mask = r6, r7, r8, r9, stackVariables
	f.do(mov(place, r2), mov(word, r3), store(stack, mask, r4))
	f.findDisk(r1, "return")
	f.do(mov(disk, r0))
	f.findHeader(disk)
	f.do(asm.And.Imm(place, bitmaps-1), asm.Mul.Imm(place, (1+levels)*8), asm.Add.Reg(r0, place), mov(place, r0),
		load(r1, place, headerBitmaps), asm.Mod.Reg(word, r1))
	for level := range int16(levels) {
		if level > 0 {
			f.do(mov(r2, word), asm.And.Imm(r2, 63), asm.Mov.Imm(r1, 1), asm.LSh.Reg(r1, r2), store(stack, mask, r1), asm.RSh.Imm(word, 6))
		}
		f.do(load(position, place, headerBitmaps+1+level), asm.Add.Reg(position, word),
			mov(r2, position), asm.RSh.Imm(r2, int32(bits.TrailingZeros(rowWords))))
		f.findRow(disk)
		f.do(asm.And.Imm(position, rowWords-1), asm.LSh.Imm(position, 3), asm.Add.Reg(r0, position), load(r1, stack, mask))
		if level == levels-1 { // All processors use the same few words, so avoid writing them.
			f.do(load(r2, r0, 0), asm.JSet.Reg(r2, r1, "return"))
		}
		f.do(atomically(asm.FetchOr, r0, 0, r1))
	}
}
