package chaos

import (
	"encoding/json"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

var (
	pageLink    = regexp.MustCompile(`\]\(([^)#\s]*)(?:#([^)\s]+))?\)`)
	pageHeading = regexp.MustCompile(`(?m)^#+ (.+)$`)
	pageCode    = regexp.MustCompile("`([^`\n]+)`")
	pageCommand = regexp.MustCompile(`(?:^|[^/\w]|bin/)pontoon ([a-z][a-z-]*)(?: ([a-z][a-z-]*)\b)?(.*)`)
	pageWord    = regexp.MustCompile(`^[a-z][a-z-]*$`)
	pageFlag    = regexp.MustCompile(`--[a-z][a-z-]+`)
	pageSetting = regexp.MustCompile(`^([a-z][a-z0-9]*)(?:\.[a-z0-9]+)+`)
	pagePath    = regexp.MustCompile(`^(?:api|blobs|chaos|cluster|cmd|deploy|meta|proto)/[\w./-]*$`)
	pageTarget  = regexp.MustCompile(`^make ([a-z][a-z0-9-]*)`)
)

// pages are all of the tree, by their path from its root.
func pages(t *testing.T) map[string]string {
	t.Helper()
	all := map[string]string{}
	if err := filepath.WalkDir("..", func(path string, d fs.DirEntry, err error) error {
		if err != nil {
			return err
		}
		if d.IsDir() && path != ".." && (strings.HasPrefix(d.Name(), ".") || d.Name() == "bin") {
			return filepath.SkipDir
		}
		if filepath.Ext(path) != ".md" {
			return nil
		}
		text, err := os.ReadFile(path)
		all[strings.TrimPrefix(path, "../")] = string(text)
		return err
	}); err != nil {
		t.Fatal(err)
	}
	return all
}

// TestThePagesLinkToWhatIsThere: files, and headings within them. Files and folders that are only named are there too.
func TestThePagesLinkToWhatIsThere(t *testing.T) {
	t.Parallel()
	all := pages(t)
	for page, text := range all {
		for _, link := range pageLink.FindAllStringSubmatch(text, -1) {
			if strings.Contains(link[1], "://") {
				continue
			}
			target := page
			if link[1] != "" {
				target = filepath.Join(filepath.Dir(page), link[1])
			}
			if _, err := os.Stat(filepath.Join("..", target)); err != nil {
				t.Errorf("%s: %v", page, err)
			}
			if link[2] != "" && !slices.Contains(anchors(all[target]), link[2]) {
				t.Errorf("%s: %s has no heading #%s", page, target, link[2])
			}
		}
		for _, code := range pageCode.FindAllStringSubmatch(text, -1) {
			if !pagePath.MatchString(code[1]) {
				continue
			}
			if _, err := os.Stat(filepath.Join("..", code[1])); err != nil {
				t.Errorf("%s: %v", page, err)
			}
		}
	}
}

// anchors are those that GitHub gives to the headings of a page.
func anchors(text string) (all []string) {
	for _, heading := range pageHeading.FindAllStringSubmatch(text, -1) {
		all = append(all, strings.Map(func(r rune) rune {
			switch {
			case r == ' ':
				return '-'
			case r == '-' || r == '_' || r >= 'a' && r <= 'z' || r >= '0' && r <= '9':
				return r
			}
			return -1
		}, strings.ToLower(heading[1])))
	}
	return all
}

// auditWords are actions and fields of the audit trail that look like settings.
var auditWords = []string{"admin.read", "audit.drop", "audit.gap", "http.request.id", "http.response.status_code", "trash.empty"}

// TestThePagesNameWhatIsThere: commands with their flags, settings with their defaults, and targets of make.
func TestThePagesNameWhatIsThere(t *testing.T) {
	t.Parallel()
	makefile, err := os.ReadFile("../Makefile")
	if err != nil {
		t.Fatal(err)
	}
	defaults := settings(t)
	helps := map[string]string{}
	for page, text := range pages(t) {
		for _, code := range pageCode.FindAllStringSubmatch(text, -1) {
			if command := pageCommand.FindStringSubmatch(code[1]); command != nil {
				if wrong := wrongCommand(t, helps, command); wrong != "" {
					t.Errorf("%s: `%s`: %s", page, code[1], wrong)
				}
			}
			target := pageTarget.FindStringSubmatch(code[1])
			if target != nil && !strings.Contains(string(makefile), "\n"+target[1]+":") {
				t.Errorf("%s: `%s`: there is no such target", page, code[1])
			}
			name := pageSetting.FindStringSubmatch(code[1])
			if name == nil || !hasBelow(defaults, name[1]) || strings.ContainsAny(code[1], "/(") || slices.Contains([]string{".go", ".yml", ".jsonl"}, filepath.Ext(code[1])) {
				continue
			}
			if _, ok := defaults[name[0]]; !ok && !hasBelow(defaults, name[0]) && !slices.Contains(auditWords, code[1]) {
				t.Errorf("%s: `%s`: there is no such setting", page, code[1])
			}
		}
		for line := range strings.Lines(text) {
			for name, value := range toldDefaults(line) {
				if is, ok := defaults[name]; ok && is != value {
					t.Errorf("%s: the default of %s is %s, the page says %s", page, name, is, value)
				}
			}
		}
	}
}

// wrongCommand asks the binary for help with what a page tells readers to run, and says what it does not know.
func wrongCommand(t *testing.T, helps map[string]string, command []string) string {
	t.Helper()
	help := func(words ...string) string {
		path := strings.Join(words, " ")
		if helps[path] == "" {
			out, err := exec.CommandContext(t.Context(), pontoon(t), append(words, "--help")...).CombinedOutput()
			if err != nil {
				t.Fatalf("pontoon %s --help: %v\n%s", path, err, out)
			}
			helps[path] = string(out)
		}
		return helps[path]
	}
	path, text := command[1], help(command[1])
	if strings.Contains(text, "Available Commands:") && command[2] != "" && !strings.HasPrefix(command[3], "/") { // else it is a repository
		path, text = path+" "+command[2], help(command[1], command[2])
		if rest := strings.Fields(command[3]); strings.Contains(text, "Available Commands:") && len(rest) > 0 && pageWord.MatchString(rest[0]) {
			path, text = path+" "+rest[0], help(command[1], command[2], rest[0])
		}
	}
	if !strings.Contains(text, "\n  pontoon "+path+" ") {
		return "there is no such command"
	}
	for _, flag := range pageFlag.FindAllString(command[3], -1) {
		if !strings.Contains(text, " "+flag+" ") {
			return "there is no flag " + flag
		}
	}
	return ""
}

// settings are the keys that the binary knows, with their defaults.
func settings(t *testing.T) map[string]string {
	t.Helper()
	out, err := exec.CommandContext(t.Context(), pontoon(t), "config", "keys", "-o", "json").Output()
	if err != nil {
		t.Fatal(err)
	}
	var keys []struct{ Key, Default string }
	if err := json.Unmarshal(out, &keys); err != nil {
		t.Fatal(err)
	}
	all := map[string]string{}
	for _, k := range keys {
		all[k.Key] = k.Default
	}
	return all
}

// hasBelow says whether there are settings in a section.
func hasBelow(defaults map[string]string, section string) bool {
	for name := range defaults {
		if strings.HasPrefix(name, section+".") {
			return true
		}
	}
	return false
}

// toldDefaults reads a row of a table whose first cell names settings, and whose second has as many values and nothing else.
func toldDefaults(line string) map[string]string {
	cells := strings.Split(line, "|")
	if len(cells) < 4 || strings.Trim(pageCode.ReplaceAllString(cells[2], ""), " ,") != "" {
		return nil
	}
	names, values := pageCode.FindAllStringSubmatch(cells[1], -1), pageCode.FindAllStringSubmatch(cells[2], -1)
	if len(names) != len(values) {
		return nil
	}
	told := map[string]string{}
	for i, name := range names {
		told[name[1]] = values[i][1]
	}
	return told
}

// TestTheRecordNamesEachFaultAndRule that TestChaos has.
func TestTheRecordNamesEachFaultAndRule(t *testing.T) {
	t.Parallel()
	text, err := os.ReadFile("RECORD.md")
	if err != nil {
		t.Fatal(err)
	}
	var names []string
	for _, f := range faults() {
		names = append(names, f.name)
	}
	for _, rule := range required {
		name, _, _ := strings.Cut(rule, " ") // I6 answers is a part of I6
		names = append(names, name)
	}
	for _, name := range names {
		if !strings.Contains(string(text), "`"+name+"`") {
			t.Errorf("RECORD.md does not name %s", name)
		}
	}
}
