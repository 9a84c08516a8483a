package cli

import (
	"archive/tar"
	"bufio"
	"bytes"
	"encoding/base32"
	"encoding/base64"
	"errors"
	"io"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"time"

	"github.com/klauspost/compress/zstd"
	"github.com/pquerna/otp/totp"
	"github.com/rogpeppe/go-internal/testscript"
)

// replies LINE... writes the file "replies", for the command stdin.
func replies(ts *testscript.TestScript, _ bool, args []string) {
	ts.Check(os.WriteFile(ts.MkAbs("replies"), []byte(strings.Join(args, "\n")+"\n"), 0o600))
}

// totpCode acts as an authenticator app.
//
// totp USER PASSWORD enrolls a second factor, sets $SEED, and prints the recovery codes.
// totp sets $CODE to the code of the next time step, which is valid now and was not used for the enrollment.
func totpCode(ts *testscript.TestScript, _ bool, args []string) {
	code := func(ahead time.Duration) string {
		code, err := totp.GenerateCode(ts.Getenv("SEED"), time.Now().Add(ahead))
		ts.Check(err)
		return code
	}
	if len(args) == 0 {
		ts.Setenv("CODE", code(30*time.Second))
		return
	}
	cmd := exec.Command("pontoon", "account", "totp", "enroll", ts.Getenv("REGISTRY_HTTP_ADDR"), "-u", args[0])
	cmd.Env = append(os.Environ(), "SSL_CERT_FILE="+ts.Getenv("SSL_CERT_FILE"))
	cmd.Stdout = ts.Stdout()
	stdin, inErr := cmd.StdinPipe()
	stderr, outErr := cmd.StderrPipe()
	ts.Check(errors.Join(inErr, outErr, cmd.Start()))
	io.WriteString(stdin, args[1]+"\n")
	for lines := bufio.NewScanner(stderr); lines.Scan(); {
		ts.Logf("%s", lines.Text())
		if _, seed, found := strings.Cut(lines.Text(), "authenticator app: "); found {
			ts.Setenv("SEED", seed)
			io.WriteString(stdin, code(0)+"\n")
		}
		stdin.Close()
	}
	ts.Check(cmd.Wait())
}

var passwordHash = regexp.MustCompile(`\$2[aby]\$\d\d\$|\$argon2`)

// leaks PATH KNOWN, which must be negated, asserts that the files below PATH contain no password hash, and no line of the file
// "secrets" in any usual encoding. They must contain KNOWN, which proves that they were unpacked.
func leaks(ts *testscript.TestScript, neg bool, args []string) {
	if !neg || len(args) != 2 {
		ts.Fatalf("usage: ! leaks PATH KNOWN")
	}
	var content []byte
	ts.Check(filepath.WalkDir(ts.MkAbs(args[0]), func(path string, d fs.DirEntry, err error) error {
		if err == nil && d.Type().IsRegular() {
			content = append(content, unpack(ts, []byte(ts.ReadFile(path)))...)
		}
		return err
	}))
	if !bytes.Contains(content, []byte(args[1])) {
		ts.Fatalf("%s lacks %q", args[0], args[1])
	}
	if passwordHash.Match(content) {
		ts.Fatalf("%s contains a password hash", args[0])
	}
	for secret := range strings.SplitSeq(strings.TrimSpace(ts.ReadFile("secrets")), "\n") {
		forms := [][]byte{[]byte(secret), base64.RawStdEncoding.AppendEncode(nil, []byte(secret))}
		if seed, err := base32.StdEncoding.DecodeString(secret); err == nil {
			forms = append(forms, seed)
		}
		for _, form := range forms {
			if bytes.Contains(content, form) {
				ts.Fatalf("%s contains %q", args[0], secret)
			}
		}
	}
}

// unpack returns data, followed by its content if it is compressed or an archive.
func unpack(ts *testscript.TestScript, data []byte) []byte {
	decoder, err := zstd.NewReader(bytes.NewReader(data))
	ts.Check(err)
	defer decoder.Close()
	if plain, _ := io.ReadAll(decoder); len(plain) > 0 {
		return append(data, unpack(ts, plain)...)
	}
	archive := tar.NewReader(bytes.NewReader(data))
	for _, err := archive.Next(); err == nil; _, err = archive.Next() {
		file, err := io.ReadAll(archive)
		ts.Check(err)
		data = append(data, unpack(ts, file)...)
	}
	return data
}
