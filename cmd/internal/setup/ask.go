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

// askAtTerminal completes a plan that lacks something, if somebody is there to answer.
func askAtTerminal(stdin io.Reader, prompts io.Writer, p *Plan, balancerChosen bool) (err error) {
	in, ok := stdin.(*os.File)
	if !ok || len(p.missing()) == 0 || !term.IsTerminal(int(in.Fd())) {
		return nil
	}
	before, err := term.MakeRaw(int(in.Fd())) // Ctrl-C then ends the input, so the terminal gets its echo back
	if err != nil {
		return fmt.Errorf("ask at the terminal: %w", err)
	}
	defer func() { err = errors.Join(err, term.Restore(int(in.Fd()), before)) }()
	d := newDialogue(in, prompts)
	if width, height, err := term.GetSize(int(in.Fd())); err == nil && width > 0 {
		d.err = d.terminal.SetSize(width, height)
	}
	return d.complete(p, balancerChosen)
}

// dialogue asks until an answer passes its check. After an error it asks no more.
type dialogue struct {
	terminal *term.Terminal
	err      error
}

func newDialogue(in io.Reader, out io.Writer) *dialogue {
	return &dialogue{terminal: term.NewTerminal(struct {
		io.Reader
		io.Writer
	}{in, out}, "")}
}

// complete asks for what no flag has said.
func (d *dialogue) complete(p *Plan, kindSaid bool) error {
	d.list(&p.Hosts, "Addresses or names of the hosts", "", checkHost)
	d.list(&p.Names, "Name that clients use, as HOST[:PORT]", "", checkName)
	if !kindSaid {
		p.Balancer = ""
		d.text(&p.Balancer, "Balancer: "+BalancerKinds, HAProxy, checkKind)
	}
	if p.Balancer != none {
		d.list(&p.From, "Addresses that the load balancer connects from", p.namedAddress(), checkRange)
	}
	d.store(p)
	if p.EndsTLS() || p.KeyFile != "" {
		d.text(&p.CertificateFile, "Certificate file", "", exists)
	} else {
		d.text(&p.CertificateFile, "Certificate file (empty: the cluster issues one)", "", optional(exists))
	}
	if p.CertificateFile != "" {
		d.text(&p.KeyFile, "Private key file", "", exists)
	}
	d.text(&p.User, "First user", "", checkUser)
	for p.PasswordFile == "" && d.err == nil {
		if p.password = d.hidden("Password (empty: one is generated)"); p.password == "" || p.password == d.hidden("Again") {
			break
		}
		d.refuse(errors.New("the passwords do not match"))
	}
	if errors.Is(d.err, io.EOF) {
		d.terminal.SetPrompt("")
		_, _ = fmt.Fprintln(d.terminal) // clears the open question
		return errors.New("setup was canceled; no files were written")
	}
	return d.err
}

func (d *dialogue) store(p *Plan) {
	if p.Mount == "" {
		d.text(&p.Bucket, "S3 bucket for the layers (empty: a shared mount)", "", optional(checkBucket))
	}
	if p.Bucket == "" {
		d.text(&p.Mount, "Directory that every host mounts", "", checkPath)
		return
	}
	d.text(&p.Endpoint, "URL of the object store (empty: Amazon S3)", "", anything)
	d.text(&p.Region, "Region", "us-east-1", anything)
	d.text(&p.AccessKey, "Access key (empty: an instance role)", "", anything)
	for p.AccessKey != "" && p.SecretKeyFile == "" && p.SecretKey == "" && d.err == nil {
		p.SecretKey = d.hidden("Secret key")
	}
}

func (d *dialogue) text(into *string, question, otherwise string, check func(string) error) {
	if otherwise != "" {
		question += " [" + otherwise + "]"
	}
	d.terminal.SetPrompt(question + ": ")
	for *into == "" && d.err == nil {
		var line string
		line, d.err = d.terminal.ReadLine()
		line = cmp.Or(strings.TrimSpace(line), otherwise)
		if err := check(line); err != nil {
			d.refuse(err)
			continue
		}
		*into = line
		return
	}
}

func (d *dialogue) list(into *[]string, question, otherwise string, check func(string) error) {
	split := func(line string) []string { return strings.Fields(strings.ReplaceAll(line, ",", " ")) }
	line := strings.Join(*into, ",")
	d.text(&line, question, otherwise, func(line string) error {
		if len(split(line)) == 0 {
			return check("")
		}
		return each(split(line), check)
	})
	*into = split(line)
}

func (d *dialogue) hidden(question string) (answer string) {
	answer, d.err = d.terminal.ReadPassword(question + ": ")
	return answer
}

func (d *dialogue) refuse(why error) {
	if d.err == nil {
		_, d.err = fmt.Fprintf(d.terminal, "  %s\n", why)
	}
}

func anything(string) error { return nil }

func exists(path string) error {
	_, err := os.Stat(path)
	return err
}

func optional(check func(string) error) func(string) error {
	return func(answer string) error {
		if answer == "" {
			return nil
		}
		return check(answer)
	}
}
