package virt

import (
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
)

// TPM is what tells the states of emulated TPM 2.0 chips apart.
type TPM struct {
	Key    string // a hash of the endorsement key, which identifies the chip
	Resets uint32 // grows by one with each boot
}

// TPM starts swtpm on a copy of a domain's TPM state, and queries it.
func (h *Host) TPM(domain string) TPM {
	h.t.Helper()
	dir := h.t.TempDir()
	h.Run("cp", filepath.Join("/var/lib/libvirt/swtpm", h.Virsh("domuuid", domain), "tpm2/tpm2-00.permall"), dir)
	return h.queryTPM(domain, "dir="+dir)
}

// TPM is Host.TPM for the first VM.
func (p *Proxmox) TPM() TPM {
	p.t.Helper()
	state := filepath.Join(p.t.TempDir(), "state")
	p.Run("qemu-img", "convert", "-U", "-f", "raw", p.Volume("tpmstate0"), state)
	return p.queryTPM(p.ID(0), "backend-uri=file://"+state)
}

func (h *Host) queryTPM(domain, state string) TPM {
	h.t.Helper()
	const readPublic, readClock, endorsementKey = 0x173, 0x181, 0x81010001
	fds, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM|syscall.SOCK_CLOEXEC, 0)
	h.must(err)
	ours, theirs := os.NewFile(uintptr(fds[0]), "tpm"), os.NewFile(uintptr(fds[1]), "tpm")
	defer ours.Close()
	swtpm := exec.CommandContext(h.t.Context(), "swtpm", "socket", "--tpm2", "--fd", "3", "--tpmstate", state, "--flags", "not-need-init,startup-clear")
	swtpm.ExtraFiles = []*os.File{theirs}
	h.must(swtpm.Start())
	h.must(theirs.Close())
	be := binary.BigEndian
	call := func(words ...uint32) []byte {
		h.t.Helper()
		request := be.AppendUint32([]byte{0x80, 0x01}, uint32(6+4*len(words))) // without sessions
		for _, w := range words {
			request = be.AppendUint32(request, w)
		}
		_, err := ours.Write(request)
		h.must(err)
		response := make([]byte, 4096)
		n, err := ours.Read(response)
		h.must(err)
		if code := be.Uint32(response[6:]); code != 0 {
			h.t.Fatalf("the TPM of %s answers command %#x with error %#x", domain, words[0], code)
		}
		return response[10:n]
	}
	tpm := TPM{Key: fmt.Sprintf("%.8x", sha256.Sum256(call(readPublic, endorsementKey))), Resets: be.Uint32(call(readClock)[16:])}
	h.must(ours.Close())
	h.must(swtpm.Wait())
	return tpm
}
