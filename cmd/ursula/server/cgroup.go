package server

import (
	"io/fs"
	"path"
	"slices"
	"strconv"
	"strings"
)

// memoryLimit returns how many bytes of memory this process may use: the machine's, or the lowest
// limit of its cgroup and that cgroup's ancestors. It is 0 if that is not known, as on other
// systems than Linux.
func memoryLimit(root fs.FS) int64 {
	limits := []int64{numberAfter(root, "proc/meminfo", "MemTotal:") << 10}
	for _, c := range memoryCgroups(root) {
		// This includes ancestors that a container cannot see. Version 2 has no such file.
		limits = append(limits, numberAfter(root, path.Join(c.mount, c.dir, "memory.stat"), "hierarchical_memory_limit "))
		for dir, top := c.dir, false; !top; dir, top = path.Dir(dir), dir == "/" {
			for _, name := range []string{"memory.limit_in_bytes", "memory.max", "memory.high"} {
				limits = append(limits, numberAfter(root, path.Join(c.mount, dir, name), ""))
			}
		}
	}
	// Version 1 spells "no limit" as a number close to the largest.
	if limits = slices.DeleteFunc(limits, func(n int64) bool { return n <= 0 || n >= 1<<62 }); len(limits) == 0 {
		return 0
	}
	return slices.Min(limits)
}

// cgroup is a directory below a mount point, which has no leading slash.
type cgroup struct{ mount, dir string }

// memoryCgroups returns where the cgroups of this process are mounted that may limit its memory.
// See cgroups(7) and proc_pid_mountinfo(5).
func memoryCgroups(root fs.FS) (found []cgroup) {
	hasMemory := func(list string) bool { return slices.Contains(strings.Split(list, ","), "memory") }
	own := make(map[string]string) // by type of file system
	for _, line := range linesOf(root, "proc/self/cgroup") {
		if f := strings.SplitN(line, ":", 3); len(f) == 3 && f[1] == "" {
			own["cgroup2"] = f[2]
		} else if len(f) == 3 && hasMemory(f[1]) {
			own["cgroup"] = f[2]
		}
	}
	unescape := strings.NewReplacer(`\040`, " ", `\011`, "\t", `\012`, "\n", `\134`, `\`).Replace
	for _, line := range linesOf(root, "proc/self/mountinfo") {
		before, after, _ := strings.Cut(line, " - ")
		mount, system := strings.Fields(before), strings.Fields(after)
		if len(mount) < 5 || len(system) < 3 || own[system[0]] == "" || system[0] == "cgroup" && !hasMemory(system[2]) {
			continue
		}
		// A container's mount shows only a subtree of the hierarchy.
		dir, inside := strings.CutPrefix(own[system[0]]+"/", strings.TrimSuffix(unescape(mount[3]), "/")+"/")
		if inside && !strings.HasPrefix(dir, "../") {
			found = append(found, cgroup{strings.TrimPrefix(unescape(mount[4]), "/"), path.Join("/", dir)})
		}
	}
	return found
}

func linesOf(root fs.FS, name string) []string {
	text, _ := fs.ReadFile(root, name) // what cannot be read sets no limit
	return strings.Split(string(text), "\n")
}

// numberAfter returns the number that follows a prefix in a line of a file, or 0.
func numberAfter(root fs.FS, name, prefix string) int64 {
	for _, line := range linesOf(root, name) {
		if rest, ok := strings.CutPrefix(line, prefix); ok {
			// "max" parses as 0.
			n, _ := strconv.ParseInt(strings.TrimSpace(strings.TrimSuffix(rest, "kB")), 10, 64)
			return n
		}
	}
	return 0
}
