package setup

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/term"
)

// promptForMissing prompts for the values that a plan lacks. It does nothing unless stdin is a terminal.
func promptForMissing(stdin io.Reader, prompts io.Writer, p *Plan, balancerChosen bool) (err error) {
	in, ok := stdin.(*os.File)
	if !ok || len(p.missingFlags()) == 0 || !term.IsTerminal(int(in.Fd())) {
		return nil
	}
	before, err := term.MakeRaw(int(in.Fd())) // in raw mode Ctrl-C ends the input, so the terminal is always restored
	if err != nil {
		return fmt.Errorf("ask at the terminal: %w", err)
	}
	defer func() { err = errors.Join(err, term.Restore(int(in.Fd()), before)) }()
	d := newPrompter(in, prompts)
	if width, height, err := term.GetSize(int(in.Fd())); err == nil && width > 0 {
		d.err = d.terminal.SetSize(width, height)
	}
	return d.complete(p, balancerChosen)
}

// prompter repeats each question until the reply is valid. After a read or write error, it asks no further questions.
type prompter struct {
	terminal *term.Terminal
	err      error
}

func newPrompter(in io.Reader, out io.Writer) *prompter {
	return &prompter{terminal: term.NewTerminal(struct {
		io.Reader
		io.Writer
	}{in, out}, "")}
}

// complete prompts for the values that no flag has set.
func (d *prompter) complete(p *Plan, balancerChosen bool) error {
	d.askList(&p.Hosts, "Addresses or names of the hosts", "", checkHost)
	d.askList(&p.Names, "Name that clients use, as HOST[:PORT]", "", checkName)
	if !balancerChosen {
		p.Balancer = ""
		d.askText(&p.Balancer, "Balancer: "+BalancerKinds, HAProxy, checkKind)
	}
	if p.Balancer != none {
		d.askList(&p.From, "Addresses that the load balancer connects from", p.namedAddress(), checkRange)
	}
	d.askStore(p)
	if p.EndsTLS() || p.KeyFile != "" {
		d.askText(&p.CertificateFile, "Certificate file", "", checkExists)
	} else {
		d.askText(&p.CertificateFile, "Certificate file (empty: the cluster issues one)", "", optional(checkExists))
	}
	if p.CertificateFile != "" {
		d.askText(&p.KeyFile, "Private key file", "", checkExists)
	}
	d.askText(&p.User, "First user", "", checkUser)
	for p.PasswordFile == "" && d.err == nil {
		if p.password = d.askSecret("Password (empty: one is generated)"); p.password == "" || p.password == d.askSecret("Again") {
			break
		}
		d.reject(errors.New("the passwords do not match"))
	}
	if errors.Is(d.err, io.EOF) {
		d.terminal.SetPrompt("")
		_, _ = fmt.Fprintln(d.terminal) // clears the prompt
		return errors.New("setup was canceled; no files were written")
	}
	return d.err
}

func (d *prompter) askStore(p *Plan) {
	if p.Mount == "" {
		d.askText(&p.Bucket, "S3 bucket for the layers (empty: a shared mount)", "", optional(checkBucket))
	}
	if p.Bucket == "" {
		d.askText(&p.Mount, "Directory that every host mounts", "", checkPath)
		return
	}
	d.askText(&p.Endpoint, "URL of the object store (empty: Amazon S3)", "", acceptAny)
	d.askText(&p.Region, "Region", "us-east-1", acceptAny)
	d.askText(&p.AccessKey, "Access key (empty: an instance role)", "", acceptAny)
	for p.AccessKey != "" && p.SecretKeyFile == "" && p.SecretKey == "" && d.err == nil {
		p.SecretKey = d.askSecret("Secret key")
	}
}

func (d *prompter) askText(into *string, question, fallback string, check func(string) error) {
	if fallback != "" {
		question += " [" + fallback + "]"
	}
	d.terminal.SetPrompt(question + ": ")
	for *into == "" && d.err == nil {
		var line string
		line, d.err = d.terminal.ReadLine()
		line = cmp.Or(strings.TrimSpace(line), fallback)
		if err := check(line); err != nil {
			d.reject(err)
			continue
		}
		*into = line
		return
	}
}

func (d *prompter) askList(into *[]string, question, fallback string, check func(string) error) {
	split := func(line string) []string { return strings.Fields(strings.ReplaceAll(line, ",", " ")) }
	line := strings.Join(*into, ",")
	d.askText(&line, question, fallback, func(line string) error {
		if len(split(line)) == 0 {
			return check("")
		}
		return checkEach(split(line), check)
	})
	*into = split(line)
}

func (d *prompter) askSecret(question string) (reply string) {
	reply, d.err = d.terminal.ReadPassword(question + ": ")
	return reply
}

func (d *prompter) reject(reason error) {
	if d.err == nil {
		_, d.err = fmt.Fprintf(d.terminal, "  %s\n", reason)
	}
}

func acceptAny(string) error { return nil }

func checkExists(path string) error {
	_, err := os.Stat(path)
	return err
}

func optional(check func(string) error) func(string) error {
	return func(reply string) error {
		if reply == "" {
			return nil
		}
		return check(reply)
	}
}
