// Qm imitates as much of a Proxmox VE node as Redoubt and its tests use. Depending on the name
// under which it is called, it is qm, pvesm, pveversion or qmeventd.
// It runs only in a virt.Proxmox.
//
// It shares no code with Proxmox or with Redoubt. Unlike the real qm, it does not validate
// options, has no pending changes, and waits for a VM's lock file without a time limit.
package main

import (
	"encoding/json"
	"fmt"
	"log"
	"maps"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"

	"github.com/google/uuid"
)

const (
	configDir = "/etc/pve/local/qemu-server/"
	runDir    = "/var/run/qemu-server/"
)

// settings are the options of a command, the keys of a configuration, or the properties of a value.
type settings map[string]string

func main() {
	log.SetFlags(0)
	words, options := parseArguments(os.Args[1:])
	switch filepath.Base(os.Args[0]) {
	case "qm":
		qm(words[0], words[1], options)
	case "pvesm":
		pvesm(words, options)
	case "pveversion":
		fmt.Println("pve-manager/9.0.0/simulated")
	case "qmeventd":
		qmeventd()
	}
}

func parseArguments(args []string) (words []string, options settings) {
	options = settings{}
	for ; len(args) > 0; args = args[1:] {
		name, isOption := strings.CutPrefix(args[0], "--")
		name, value, joined := strings.Cut(name, "=")
		switch {
		case !isOption:
			words = append(words, args[0])
		case joined:
			options[name] = value
		default:
			args = args[1:]
			options[name] = args[0]
		}
	}
	return words, options
}

func qm(command, id string, options settings) {
	if command == "status" {
		load(id)
		status(id, options["verbose"] == "1")
		return
	}
	lock := must(syscall.Open("/run/lock/qemu-server/lock-"+id+".conf", syscall.O_CREAT|syscall.O_WRONLY|syscall.O_CLOEXEC, 0o644))
	check(syscall.Flock(lock, syscall.LOCK_EX))
	config := settings{"smbios1": "uuid=" + uuid.NewString(), "vmgenid": uuid.NewString()}
	if command != "create" {
		config = load(id)
	} else if _, err := os.Stat(configDir + id + ".conf"); err == nil {
		log.Fatalf("unable to create VM %s - VM %[1]s already exists on node 'pve1'", id)
	}
	if config["lock"] != "" && options["skiplock"] != "1" && command != "unlock" {
		log.Fatalf("VM is locked (%s)", config["lock"])
	}
	delete(options, "skiplock")
	switch command {
	case "create", "set":
		set(id, config, options)
	case "unlock":
		set(id, config, settings{"delete": "lock"})
	case "start":
		start(id, config)
	case "stop":
		stop(id)
	case "destroy":
		if process(id) != 0 {
			log.Fatalf("VM %s is running - destroy failed", id)
		}
		check(os.Remove(configDir + id + ".conf"))
		listGuests()
	default:
		log.Fatalf("ERROR: unknown command 'qm %s'", command)
	}
}

func load(id string) settings {
	text, err := os.ReadFile(configDir + id + ".conf")
	if err != nil {
		log.Fatalf("Configuration file 'nodes/pve1/qemu-server/%s.conf' does not exist", id)
	}
	config := settings{}
	for line := range strings.Lines(string(text)) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), ": ")
		config[key] = value
	}
	return config
}

func set(id string, config, options settings) {
	for key, value := range options {
		switch {
		case key == "force":
		case key == "delete":
			maps.DeleteFunc(config, func(key, _ string) bool { return slices.Contains(strings.Split(value, ","), key) })
		case key == "vmgenid" && value == "1":
			config[key] = uuid.NewString()
		case volumeKey.MatchString(key):
			config[key] = allocate(id, key, value)
		default:
			config[key] = value
		}
	}
	var text strings.Builder
	for _, key := range slices.Sorted(maps.Keys(config)) {
		fmt.Fprintf(&text, "%s: %s\n", key, config[key])
	}
	replace(configDir+id+".conf", text.String())
	listGuests()
}

// listGuests writes the list that Proxmox's cluster file system keeps current.
func listGuests() {
	check(syscall.Flock(must(syscall.Open("/etc/pve", syscall.O_CLOEXEC, 0)), syscall.LOCK_EX))
	ids := map[string]any{}
	for _, path := range must(filepath.Glob(configDir + "*.conf")) {
		ids[strings.TrimSuffix(filepath.Base(path), ".conf")] = object{"node": "pve1", "type": "qemu", "version": 1}
	}
	replace("/etc/pve/.vmlist", object{"version": 1, "ids": ids}.String())
}

// properties splits a value such as "local:1,format=raw". Its first part has the key "file".
func properties(value string) settings {
	p := settings{}
	for part := range strings.SplitSeq(value, ",") {
		if key, value, ok := strings.Cut(part, "="); ok {
			p[key] = value
		} else {
			p["file"] = part
		}
	}
	return p
}

type object map[string]any

func (o object) String() string { return string(must(json.Marshal(o))) }

func replace(path, text string) {
	check(os.WriteFile(path+".tmp", []byte(text), 0o640))
	check(os.Rename(path+".tmp", path))
}

func run(argv ...string) {
	cmd := exec.Command(argv[0], argv[1:]...)
	cmd.Stderr = os.Stderr
	if err := cmd.Run(); err != nil {
		log.Fatalf("%s: %v", cmd, err)
	}
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}
