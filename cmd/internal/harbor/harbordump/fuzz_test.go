package harbordump

import (
	"strings"
	"testing"
	"testing/iotest"
	"time"
)

// FuzzDump checks that the result does not depend on how the input arrives, and that a dump is either converted or rejected.
func FuzzDump(f *testing.F) {
	for _, name := range []string{"main.sql", "ldap.sql", "oidc.sql"} {
		f.Add(fixture(f, name))
	}
	f.Add(toUTF16(fixture(f, "ldap.sql")))
	key, err := ParseKey([]byte(fixture(f, "secretkey")))
	if err != nil {
		f.Fatal(err)
	}
	f.Fuzz(func(t *testing.T, text string) {
		dump, err := Read(strings.NewReader(text))
		piped, pipedErr := Read(iotest.OneByteReader(strings.NewReader(text)))
		if (err == nil) != (pipedErr == nil) {
			t.Fatalf("from a file: %v; from a pipe: %v", err, pipedErr)
		}
		if err != nil {
			return
		}
		if len(dump.users) != len(piped.users) || len(dump.robots) != len(piped.robots) {
			t.Fatal("a file and a pipe give different accounts")
		}
		credentials, err := dump.Credentials(key, "", time.Time{})
		if err == nil && len(credentials.Accounts)+len(credentials.Skipped) < len(dump.robots) {
			t.Fatal("a robot is neither imported nor reported as skipped")
		}
	})
}
