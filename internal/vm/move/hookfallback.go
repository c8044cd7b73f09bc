package move

import (
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/redoubt-dr/redoubt/internal/base/vfs"
)

// fallbackList is the file, beside the records, that tells fallbackScript which disks are protected.
const fallbackList = "hook.disks"

// fallbackScript defines the hook's shell function "fallback", which stands in for Guard when the program
// fails. It prints a refusal if the Gate blocks the domain, or if the top layer of a writable disk is in
// fallbackList. It compares only names, so any other domain starts, as does a protected one on its own exports.
const fallbackScript = `fallback() {
	uuid=$(printf '%s\n' "$xml" | sed -n 's|^ *<uuid>\(.*\)</uuid>$|\1|p' | head -n 1)
	[ -n "$uuid" ] || return
	for gate in "$records/$uuid".*` + gateSuffix + `; do
		[ -s "$gate" ] && printf '%s%s (%s)\n' "$prefix" "$(cat "$gate")" "$gate" && return
	done
	printf '%s\n' "$xml" | awk -F '\t' -v uuid="$uuid" -v prefix="$prefix" '
		list { if (!index($2, uuid)) guarded[$1]; next }
		/<disk / { top = 1; found = "" }
		/<backingStore|<mirror|<\/disk>/ { top = 0 }
		top { for (name in guarded) if (index($0, "=\047" name "\047")) found = name }
		/<readonly\/>/ { found = "" }
		/<\/disk>/ && found != "" {
			print prefix found " belongs to a protected VM, or is its outdated image. The redoubt program has failed, so it cannot check further; reinstall its package"
			exit
		}' list=1 "$records/` + fallbackList + `" list=0 - 2>/dev/null
}`

// xmlAttribute escapes text as libvirt does.
var xmlAttribute = strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;", "'", "&apos;", `"`, "&quot;")

// writeFallbackList writes a line for each image and socket that the records guard: its path as it
// appears in XML, a tab, and the UUIDs of the domains that may use it.
func writeFallbackList(dir string, records map[string]record) error {
	allowed := map[string]string{}
	for _, uuid := range slices.Sorted(maps.Keys(records)) {
		r := records[uuid]
		var paths []string
		if p := r.Protection; p != nil {
			allowed[p.Socket] += " " + uuid
			paths = slices.Clone(p.Images)
		}
		for _, o := range r.Originals {
			paths = append(paths, o.Path)
		}
		for _, path := range paths {
			allowed[path] += ""
			if r.Plan != nil { // During a move, the definition always names disks that have every write.
				allowed[path] += " " + uuid
			}
		}
	}
	var list strings.Builder
	for _, path := range slices.Sorted(maps.Keys(allowed)) {
		if path != "" && !strings.ContainsAny(path, "\t\n") {
			fmt.Fprintf(&list, "%s\t%s\n", xmlAttribute.Replace(path), strings.TrimSpace(allowed[path]))
		}
	}
	file := filepath.Join(dir, fallbackList)
	if now, err := os.ReadFile(file); err == nil && string(now) == list.String() {
		return nil
	}
	return vfs.WriteAtomic(vfs.OS, file, []byte(list.String()))
}
