package agenthost

import (
	"cmp"
	"crypto/sha256"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"

	"github.com/BurntSushi/toml"

	"github.com/pontoon-registry/pontoon/cluster/disk"
	"github.com/pontoon-registry/pontoon/cmd/internal/p2p/grant"
	"github.com/pontoon-registry/pontoon/cmd/remote"
)

const (
	hostsName, temporaryName = "hosts.toml", ".pontoon-tmp"
	// The agent's entry is between beginMarker and endMarker. beginMarker is followed by notes on what else the agent added.
	beginMarker, endMarker = "# BEGIN pontoon agent", "# END pontoon agent"
	// addedFolder and addedFile mean that the folder and the file did not exist. addedNewline means that the last line had no
	// line ending. The note of generatedNote means that the file was missing or empty.
	addedFolder, addedFile, addedNewline = "folder", "file", "newline"
	byteOrderMark                        = "\ufeff"
)

var markedBlock = regexp.MustCompile(`(?ms)^(\x{feff})?[ \t]*` + beginMarker + `([^\n]*)\n.*?^[ \t]*` + endMarker + `[^\n]*\n?`)

// generatedNote identifies the text that the agent generated around its entry, so that a later edit is noticed and kept.
func generatedNote(text string) string {
	sum := sha256.Sum256([]byte(strings.ReplaceAll(text, "\r\n", "\n")))
	return fmt.Sprintf("text=%x", sum[:4])
}

// folder is the state of a registry's folder.
type folder struct {
	dir string
	// current is the content of hosts.toml. marked is true if it has the agent's entry.
	current string
	marked  bool
	// notes holds the words after beginMarker.
	notes []string
	// The remaining fields describe the folder as it would be without the agent.
	text               string
	hasFile, hasFolder bool
}

func (f folder) file() string { return filepath.Join(f.dir, hostsName) }

// staging returns the name under which a new folder is filled. An empty folder must never appear under the registry's name,
// because it would hide _default.
func (f folder) staging() string { return f.dir + temporaryName }

func readFolder(dir string) (folder, error) {
	f := folder{dir: dir, hasFolder: exists(dir)}
	content, err := os.ReadFile(f.file())
	if errors.Is(err, fs.ErrNotExist) {
		for _, path := range []string{dir, f.file()} { // containerd may see a target that the agent's container does not mount
			if _, err := os.Stat(path); err != nil && exists(path) {
				return f, fmt.Errorf("%s is a symbolic link whose target the agent cannot read: replace it with a copy of the target", path)
			}
		}
		return f, nil
	} else if err != nil {
		return f, err
	}
	f.current, f.text, f.hasFile = string(content), string(content), true
	if found := markedBlock.FindStringSubmatch(f.current); found != nil {
		before, after, _ := strings.Cut(f.current, found[0])
		notes := strings.Fields(found[2])
		if after == "" && slices.Contains(notes, addedNewline) {
			before = strings.TrimSuffix(strings.TrimSuffix(before, "\n"), "\r")
		}
		f.marked, f.notes, f.text = true, notes, before+found[1]+after
		if slices.Contains(notes, generatedNote(f.text)) {
			files, _ := os.ReadDir(dir) // after an error, the folder is kept
			files = slices.DeleteFunc(files, func(e fs.DirEntry) bool { return e.Name() == temporaryName })
			f.text, f.hasFile = "", !slices.Contains(notes, addedFile)
			f.hasFolder = !slices.Contains(notes, addedFolder) || len(files) != 1
		}
	}
	if strings.Contains(f.text, beginMarker) {
		return f, fmt.Errorf("%s has an incomplete or second section %q: delete that section", f.file(), beginMarker)
	}
	return f, nil
}

// load returns the settings that containerd would use without the agent. Their relative paths start at f.dir.
func (h Host) load(f folder) (hostsFile, error) {
	if f.text != "" {
		settings, err := parseHosts(f.text)
		if err != nil {
			return settings, fmt.Errorf("parse %s: %w", f.file(), err)
		}
		return settings, nil
	}
	shadowed := h.shadowedFolder()
	if f.hasFolder || shadowed == "" {
		return hostsFile{server: certificateFiles(f.dir)}, nil
	}
	other, err := readFolder(shadowed)
	other.hasFolder = true
	if err != nil {
		return hostsFile{}, err
	}
	settings, err := h.load(other)
	if filepath.Dir(shadowed) == filepath.Clean(h.CertsDir) { // a container may have mounted the folder at another path
		shadowed = filepath.Join("..", filepath.Base(shadowed))
	}
	settings.server = settings.server.relativeTo(shadowed)
	for i, e := range settings.hosts {
		settings.hosts[i] = e.relativeTo(shadowed)
	}
	return settings, err
}

// withEntry returns the content of hosts.toml with the agent's entry in front of all other hosts.
func (h Host) withEntry(f folder) (string, error) {
	settings, err := h.load(f)
	if err != nil {
		return "", err
	}
	text, notes, block := f.text, "", ""
	if text == "" {
		if !remote.Loopback(h.url()) || settings.server.CA != nil { // by default, containerd needs no CA on loopback
			settings.server.URL = cmp.Or(settings.server.URL, h.Registry)
		}
		text = settings.format()
		notes = " " + generatedNote(text) + noteIf(!f.hasFile, addedFile) + noteIf(!f.hasFolder, addedFolder)
	} else if s := &settings.server; len(settings.hosts) == 0 {
		// containerd 1.6 ignores a file without hosts, and uses the certificates next to it.
		files := certificateFiles(f.dir)
		if s.CA != nil {
			files.CA = nil
		}
		if s.Client != nil {
			files.Client = nil
		}
		s.CA, s.Client, block = append(s.CA, files.CA...), append(s.Client, files.Client...), files.settings("")
	}
	newline := "\n"
	if strings.Contains(text, "\r\n") {
		newline = "\r\n"
	}
	at := firstTable(text)
	before, after := text[:at], text[at:]
	if top, _ := parseHosts(before); len(top.hosts) > 0 {
		return "", fmt.Errorf("%s lists hosts outside of tables: write each as [host.\"URL\"]", f.file())
	}
	if strings.TrimPrefix(before, byteOrderMark) != "" && !strings.HasSuffix(before, "\n") {
		before, notes = before+newline, notes+" "+addedNewline
	}
	notes += noteIf(!h.isOwnFolder(f.dir), h.mirrorNote())
	block = beginMarker + notes + "\n# The agent rewrites this section. `pontoon agent cleanup` removes it.\n" +
		block + h.entry(settings).table() + endMarker + "\n"
	text = before + strings.ReplaceAll(block, "\n", newline) + after
	if _, err := parseHosts(text); err != nil {
		return "", fmt.Errorf("add the agent to %s: %w", f.file(), err)
	}
	return text, nil
}

func noteIf(condition bool, note string) string {
	if condition {
		return " " + note
	}
	return ""
}

// entry returns a copy of the registry's entry that has the agent's header.
func (h Host) entry(settings hostsFile) endpoint {
	e := settings.endpointOf(h.url().Host)
	// TOML forbids two tables with one name, so use another spelling of the URL.
	e.URL = strings.TrimRight(withScheme(cmp.Or(e.URL, h.Registry)), "/")
	if !e.OverridePath && !strings.HasSuffix(e.URL, "/v2") {
		e.URL += "/v2"
	}
	for settings.hasHost(e.URL) {
		e.URL += "/"
	}
	headers := map[string]stringList{}
	maps.Copy(headers, e.Header)
	headers[grant.RedirectHeader] = stringList{h.Header}
	e.Capabilities, e.Header = []string{"pull"}, headers
	return e
}

// firstTable returns the offset of the first table header, or the length of text if it has none.
func firstTable(text string) int {
	at := len(text) - len(strings.TrimPrefix(text, byteOrderMark))
	for line := range strings.Lines(text[at:]) {
		// The text before a header is a complete document, unlike the text before a line of an array or a string.
		if strings.HasPrefix(strings.TrimSpace(line), "[") && toml.Unmarshal([]byte(text[:at]), &struct{}{}) == nil {
			break
		}
		at += len(line)
	}
	return at
}

// write replaces hosts.toml atomically, and creates the folder if necessary.
func (f folder) write(text string) error {
	if exists(f.dir) {
		return replaceFile(f.file(), text)
	}
	if err := os.MkdirAll(f.staging(), 0o755); err != nil {
		return err
	}
	if err := replaceFile(filepath.Join(f.staging(), hostsName), text); err != nil {
		return err
	}
	return os.Rename(f.staging(), f.dir)
}

// restore removes everything that the agent added.
func (f folder) restore() error {
	err := os.RemoveAll(f.staging())
	switch {
	case err != nil || !f.marked:
		return err
	case f.hasFile:
		return replaceFile(f.file(), f.text)
	case f.hasFolder:
		return os.Remove(f.file())
	}
	return errors.Join(os.Rename(f.dir, f.staging()), os.RemoveAll(f.staging()))
}

// replaceFile writes a file atomically and durably. It keeps the file's mode and owner, and a symbolic link to it.
func replaceFile(path, text string) error {
	if target, err := filepath.EvalSymlinks(path); err == nil {
		path = target
	}
	temporary, mode := filepath.Join(filepath.Dir(path), temporaryName), fs.FileMode(0o644)
	out, err := os.OpenFile(temporary, os.O_CREATE|os.O_TRUNC|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer os.Remove(temporary) //nolint:errcheck // it no longer exists after the rename
	_, err = out.WriteString(text)
	if old, statErr := os.Stat(path); statErr == nil {
		mode = old.Mode().Perm()
		if owner, ok := old.Sys().(*syscall.Stat_t); ok {
			err = errors.Join(err, out.Chown(int(owner.Uid), int(owner.Gid)))
		}
	}
	if err := errors.Join(err, out.Chmod(mode), out.Sync(), out.Close()); err != nil {
		return fmt.Errorf("write %s: %w", path, err)
	}
	return errors.Join(os.Rename(temporary, path), disk.SyncFolder(filepath.Dir(path)))
}

// exists reports whether path exists. It does not follow a symbolic link.
func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}
