package harbordump

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
	"time"

	"golang.org/x/text/encoding/unicode"
)

// fixture returns a file of testdata. The dumps hold the rows that pg_dump 15 wrote for test accounts in Harbor 2.16.
func fixture(t testing.TB, name string) string {
	t.Helper()
	data, err := os.ReadFile("testdata/" + name)
	if err != nil {
		t.Fatal(err)
	}
	return string(data)
}

func credentialsOf(t *testing.T, dump, keyFile string) (*Credentials, error) {
	t.Helper()
	d, err := Read(strings.NewReader(dump))
	if err != nil {
		t.Fatal(err)
	}
	var key *Key
	if keyFile != "" {
		key, err = ParseKey([]byte(keyFile))
	}
	if err != nil {
		return nil, err
	}
	return d.Credentials(key, "", time.Date(2026, 12, 1, 0, 0, 0, 0, time.UTC))
}

// describe returns one line for each credential of a dump.
func describe(t *testing.T, dump, keyFile string) string {
	t.Helper()
	c, err := credentialsOf(t, dump, keyFile)
	if err != nil {
		t.Fatal(err)
	}
	out := fmt.Sprintln("prefix", c.RobotPrefix)
	for _, a := range c.Accounts {
		out += fmt.Sprintln(a.Kind, a.Name, a.Subject, a.Disabled, a.Expires.GetSeconds(), a.PasswordVersion+a.Secret, a.Groups, a.Hash, a.Salt)
	}
	for _, r := range c.Remotes {
		out += fmt.Sprintln("remote", r.Name, r.User, r.Password)
	}
	for _, s := range c.Skipped {
		out += fmt.Sprintln("skipped", s.Name, s.Detail)
	}
	return out
}

func replace(text, pattern, with string) string {
	return regexp.MustCompile("(?m)"+pattern).ReplaceAllString(text, with)
}

func toUTF16(text string) string {
	encoded, _ := unicode.UTF16(unicode.LittleEndian, unicode.UseBOM).NewEncoder().String(text)
	return encoded
}

func TestCredentials(t *testing.T) {
	main, ldap, oidc, key := fixture(t, "main.sql"), fixture(t, "ldap.sql"), fixture(t, "oidc.sql"), fixture(t, "secretkey")
	for name, c := range map[string]struct{ dump, key, want, not string }{
		"user":           {main, "", "password dave user:dave false 0 sha1 [] 58fe527a1c13ffdcadb1abcfac40cf70 tUWO0T", "leaver"},
		"project robot":  {main, "", "robot team+pull robot:team/pull false 1806331796  [] 39734a464eed165f0ecf0cf5630e4297 lBZwCn", "skipped"},
		"system robot":   {main, "", "robot k8s robot:k8s false 0", "skipped"},
		"disabled robot": {main, "", "robot:team/disabled true", "skipped"},
		"NULL expiry":    {replace(main, "1806331796", `\N`), "", "robot:team/pull false 1 ", "skipped"},
		"distant expiry": {replace(main, "1806331796", "99999999999999"), "", "robot:team/pull false 0 ", "skipped"},
		"scanner robot":  {replace(main, "t\tc7737", "f\tc7737"), "", "shop+ci", "team+ci"},
		"legacy robot":   {replace(main, `c7737\w+`, `\N`), "", "skipped team+ci a robot from before", "robot team+ci"},
		"changed prefix": {fixture(t, "main-later.sql"), "", "prefix bot_", "dave"},
		"remote":         {main, key, "remote upstream mirror Upstream-Passw0rd", "anonymous"},
		"base64 remote":  {replace(main, `<enc-v1>8cUN\S+`, "b2xk"), key, "admin old", "skipped"},
		"replaced key":   {replace(main, "<enc-v1>8cUN", "<enc-v1>AAAA"), key, "encrypted with another key", "skipped upstream"},

		"LDAP placeholder":      {replace(ldap, "from LDAP.", ""), key, "password admin", "lena"},
		"LDAP from environment": {replace(ldap, `^.*auth_mode.*\n`, ""), key, "password admin", "lena"},
		"CLI secret":            {oidc, key, "user:oona@example.com false 0 Chosen-Cli-Secret1oona [Platform Team", "password oona"},
		"CLI secret, no key":    {oidc, "", "cli-secret oona user:oona@example.com false 0  []", "oscar"},
		"damaged CLI secret":    {replace(oidc, "<enc-v1>7Ybl", "<enc-v1>!"), key, "cli-secret oona", "Chosen"},
		"damaged token":         {replace(oidc, "<enc-v1>FUuu", "<enc-v1>!"), key, "skipped oona Harbor has no valid OIDC token", "Secret1oona"},
		"group filter":          {replace(oidc, `skip_audit.*`, "oidc_group_filter\t^dev"), key, "[developers]", "Platform"},
	} {
		if got := describe(t, c.dump, c.key); !strings.Contains(got, c.want) || strings.Contains(got, c.not) {
			t.Errorf("%s: want %q and not %q in:\n%s", name, c.want, c.not, got)
		}
	}
}

func TestCLISecretsWithoutKnownGroupsAreListed(t *testing.T) {
	c, err := credentialsOf(t, replace(fixture(t, "oidc.sql"), "oidc_groups_claim\t.*", "oidc_groups_claim\troles"), fixture(t, "secretkey"))
	if err != nil || !slices.Contains(c.WithoutGroups, "oona") {
		t.Errorf("got %+v, %v", c, err)
	}
}

// reverseColumns reverses the columns of every table, and quotes all names.
func reverseColumns(dump string) string {
	lines := strings.Split(dump, "\n")
	for i, line := range lines {
		values := strings.Split(line, "\t")
		slices.Reverse(values)
		lines[i] = strings.Join(values, "\t")
		if m := regexp.MustCompile(`^COPY public.(\w+) \((.*)\)`).FindStringSubmatch(line); m != nil {
			columns := strings.Split(m[2], ", ")
			slices.Reverse(columns)
			lines[i] = fmt.Sprintf(`COPY "My Harbor".%q ("%s") FROM stdin;`, m[1], strings.Join(columns, `", "`))
		}
	}
	return strings.Join(lines, "\n")
}

func TestFormsOfADumpGiveTheSameCredentials(t *testing.T) {
	dump, key := fixture(t, "main.sql"), fixture(t, "secretkey")
	crlf := strings.ReplaceAll(dump, "\n", "\r\n")
	for name, form := range map[string]string{
		"docker exec -t":   "pg_dump: warning: example\r\n" + crlf,
		"PowerShell":       toUTF16(crlf),
		"BOM":              "\ufeff" + dump,
		"no final newline": strings.TrimSpace(dump),
		"restricted mode":  replace(dump, "^SET", "\\restrict abc\nSET") + "\n\\unrestrict abc\n",
		"other columns":    reverseColumns(dump),
		"SQL in a row":     replace(dump, "^SET", "COPY public.note (text) FROM stdin;\nCOPY public.robot (id) FROM stdin;\n\\\\.\n\\.\nSET"),
	} {
		if got := describe(t, form, key); got != describe(t, dump, key) {
			t.Errorf("%s: got\n%s", name, got)
		}
	}
}

func TestUnusableDumpsNameTheCause(t *testing.T) {
	dump := fixture(t, "main.sql")
	var compressed bytes.Buffer
	w := gzip.NewWriter(&compressed)
	io.WriteString(w, dump)
	w.Close()
	const robots = `^COPY public.robot (?s:.*?)^\\\.`
	for want, input := range map[string]string{
		"is empty":                  "",
		"gzip -dc":                  compressed.String(),
		"custom format":             "PGDMP\x01\x0e\x00\x04\x08",
		"tar format":                "toc.dat" + strings.Repeat("\x00", 600),
		"pg_dumpall":                "--\n-- PostgreSQL database cluster dump\n--\n" + dump,
		"error message of pg_dump":  `pg_dump: error: role "root" does not exist`,
		"not the output of pg_dump": dump[200:],
		"byte order mark":           toUTF16(dump)[2:],
		"--inserts":                 replace(dump, robots, "INSERT INTO public.robot VALUES (1);"),
		"--schema-only":             replace(dump, robots, "CREATE TABLE public.robot (\n);"),
		"add -t robot":              replace(dump, robots, ""),
		"another database":          replace(dump, `public\.`, "public.other_"),
		"appears twice":             dump + dump,
		"no column secret":          replace(dump, "visible, secret", "visible, other"),
		"built-in admin":            replace(dump, `^1\tadmin.*\n`, ""),
		"tab-separated":             replace(dump, "\tc7737", "\nc7737"),
		"expected t or f":           replace(dump, "t\tc7737", "c7737\tt"),
		"exceeds 1 MiB":             replace(dump, "Builds", strings.Repeat("x", maxRowBytes)),
		"more than 200000 rows":     replace(dump, `^1\tskip`, strings.Repeat("1\t\t\n", maxRows)+"1\tskip"),
		"encoding LATIN1":           replace(dump, "UTF8", "LATIN1"),
		"not UTF-8":                 strings.ReplaceAll(dump, "ü", "\xfc"),
	} {
		_, err := Read(strings.NewReader(input))
		if err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "c7737") {
			t.Errorf("got %v, want %q and no hash", err, want)
		}
	}
	if _, err := Open(t.TempDir()); err == nil || !strings.Contains(err.Error(), "directory format") {
		t.Errorf("a directory: got %v", err)
	}
	if _, err := Read(io.MultiReader(strings.NewReader(dump), iotest.ErrReader(io.ErrClosedPipe))); !errors.Is(err, io.ErrClosedPipe) {
		t.Errorf("a read error: got %v", err)
	}
}

func TestTruncationIsDetectedAtEveryValue(t *testing.T) {
	dump := fixture(t, "ldap.sql")
	for n := strings.Index(dump, "SET"); n < strings.Index(dump, endOfDump)+len(endOfDump); n++ {
		if !strings.ContainsAny(dump[n-1:n+1], "\t\n ") {
			continue
		}
		if _, err := Read(strings.NewReader(dump[:n])); err == nil || !strings.Contains(err.Error(), "truncated") {
			t.Fatalf("after %d bytes: got %v", n, err)
		}
	}
}

func TestOtherTablesTakeNoMemory(t *testing.T) {
	head, tail, _ := strings.Cut(fixture(t, "main.sql"), "SET")
	parts := []io.Reader{strings.NewReader(head + "COPY public.report (body) FROM stdin;\n" + strings.Repeat("a small row\n", 1<<20))}
	chunk := strings.Repeat("x", maxRowBytes)
	for range 256 {
		parts = append(parts, strings.NewReader(chunk))
	}
	// The large row ends like a table.
	parts = append(parts, strings.NewReader("\\.\nCOPY public.robot (id) FROM stdin;\n\\.\nSET"+tail))
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	_, err := Read(io.MultiReader(parts...))
	runtime.ReadMemStats(&after)
	if allocated := after.TotalAlloc - before.TotalAlloc; err != nil || allocated > 12<<20 {
		t.Errorf("got %v after allocating %d bytes", err, allocated)
	}
}

func TestKeyFiles(t *testing.T) {
	dump, key := fixture(t, "main.sql"), fixture(t, "secretkey")
	for _, form := range []string{key + "\n", "\ufeff" + key + "\r\n", toUTF16(key + "\r\n")} {
		if got := describe(t, dump, form); !strings.Contains(got, "Upstream-Passw0rd") {
			t.Errorf("key file %q: got\n%s", form, got)
		}
	}
	if _, err := credentialsOf(t, dump, key[1:]); err == nil || !strings.Contains(err.Error(), "has 15 bytes") {
		t.Errorf("a short key: got %v", err)
	}
	for i := range 100 {
		if _, err := credentialsOf(t, dump, fmt.Sprintf("%016d", i)); err == nil || !strings.Contains(err.Error(), "wrong key") {
			t.Errorf("wrong key %d: got %v", i, err)
		}
	}
}

func TestUnescape(t *testing.T) {
	for in, want := range map[string]string{`\N`: "", `\\N`: `\N`, `a\tb\r\n\\n`: "a\tb\r\n\\n", `\101\x41\x\9`: "AAx9", `\303\274`: "ü"} {
		if got := unescape(in); got != want {
			t.Errorf("unescape(%q) = %q, want %q", in, got, want)
		}
	}
}

func TestCLISecretsHaveTheDatesOfTheirTokens(t *testing.T) {
	c, err := credentialsOf(t, fixture(t, "oidc.sql"), fixture(t, "secretkey"))
	if err != nil {
		t.Fatal(err)
	}
	for _, a := range c.Accounts {
		if a.GetKind() == "cli-secret" && (a.GetGroupsIssued().GetSeconds() <= 0 || a.GetIdleSince() != nil) {
			t.Errorf("%s: got %v and %v", a.GetName(), a.GetGroupsIssued(), a.GetIdleSince())
		}
	}
}
