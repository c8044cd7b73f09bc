package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"regexp"
	"strings"
)

const storageConfig = "/etc/pve/storage.cfg"

var (
	volumeKey = regexp.MustCompile(`^(ide|sata|scsi|virtio|efidisk|tpmstate)\d+$`)
	newVolume = regexp.MustCompile(`^local:\d+$`)
)

func pvesm(words []string, options settings) {
	switch words[0] {
	case "path":
		fmt.Println(pathOf(words[1]))
	case "status":
		storageSettings(options["storage"])
	case "add":
		section := fmt.Sprintf("\n%s: %s\n", words[1], words[2])
		for key, value := range options {
			section += fmt.Sprintf("\t%s %s\n", key, value)
		}
		old := string(must(os.ReadFile(storageConfig)))
		if strings.Contains(old, ": "+words[2]+"\n") {
			log.Fatalf("create storage failed: storage ID '%s' already defined", words[2])
		}
		replace(storageConfig, old+section)
	default:
		log.Fatalf("ERROR: unknown command 'pvesm %s'", words[0])
	}
}

// protocolNode returns the lowest block node of a volume. For the storage "redoubt", it takes the place of Redoubt's plug-in.
func protocolNode(volume string) object {
	storage, name, _ := strings.Cut(volume, ":")
	var v struct{ Socket, Export, File string }
	if dir := storageSettings(storage)["path"]; dir != "" {
		v.File = filepath.Join(dir, "images", name)
	} else {
		check(json.Unmarshal(must(os.ReadFile("/run/redoubt-volumes/"+name)), &v))
	}
	if v.File != "" {
		return object{"driver": "file", "filename": v.File, "locking": "off"}
	}
	return object{"driver": "nbd", "server": object{"type": "unix", "path": v.Socket}, "export": v.Export, "reconnect-delay": 600}
}

func pathOf(volume string) string {
	node := protocolNode(volume)
	if path, ok := node["filename"].(string); ok {
		return path
	}
	return fmt.Sprintf("nbd+unix:///%s?socket=%s", node["export"], node["server"].(object)["path"])
}

func storageSettings(name string) settings {
	_, section, ok := strings.Cut(string(must(os.ReadFile(storageConfig))), ": "+name+"\n")
	if !ok {
		log.Fatalf("storage '%s' does not exist", name)
	}
	section, _, _ = strings.Cut(section, "\n\n")
	s := settings{}
	for line := range strings.Lines(section) {
		key, value, _ := strings.Cut(strings.TrimSpace(line), " ")
		s[key] = value
	}
	return s
}

// allocate creates the volume that the value of a drive asks for, if any, and returns the value with its name.
func allocate(id, key, value string) string {
	p := properties(value)
	if !newVolume.MatchString(p["file"]) {
		return value
	}
	format := cmp.Or(p["format"], "raw")
	volume := fmt.Sprintf("local:%s/vm-%[1]s-%s.%s", id, key, format)
	path := pathOf(volume)
	check(os.MkdirAll(filepath.Dir(path), 0o755))
	if key == "tpmstate0" {
		run("truncate", "--size=4M", path)
	} else {
		run("qemu-img", "convert", "-f", "raw", "-O", format, cmp.Or(p["import-from"], firmwareDir+"OVMF_VARS_4M.fd"), path)
	}
	for _, part := range strings.Split(value, ",")[1:] {
		if !strings.HasPrefix(part, "import-from=") && !strings.HasPrefix(part, "format=") {
			volume += "," + part
		}
	}
	return volume
}

// blockGraph returns the arguments for the three nodes of a drive, as internal/vm/proxmox/testdata/recorded shows them.
func blockGraph(key string, p settings) []string {
	protocol := protocolNode(p["file"])
	format := object{"driver": "raw", "file": protocol}
	top := object{"driver": "throttle", "file": format, "throttle-group": "throttle-drive-" + key}
	if strings.HasSuffix(p["file"], ".qcow2") {
		format["driver"] = "qcow2"
	} else if key == "efidisk0" {
		format["size"] = must(os.Stat(firmwareDir + "OVMF_VARS_4M.fd")).Size()
	}
	for prefix, node := range map[string]object{"e-": protocol, "f-": format, "drive-": top} {
		node["node-name"], node["read-only"] = prefix+key, p["media"] == "cdrom" || p["ro"] == "1"
		node["discard"], node["detect-zeroes"] = "ignore", "on"
		if p["discard"] == "on" {
			node["discard"], node["detect-zeroes"] = "unmap", "unmap"
		}
	}
	return []string{"-object", "throttle-group,id=throttle-drive-" + key, "-blockdev", top.String()}
}
