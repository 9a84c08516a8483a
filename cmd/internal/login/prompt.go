package login

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"
	"unicode/utf8"

	"golang.org/x/term"

	"github.com/pontoon-registry/pontoon/cmd/yamlfile"
)

// maxReply is the maximum length of a line of standard input, in bytes.
const maxReply = 4096

// Prompter asks for names, passwords and codes. If standard input is not a terminal, it reads one line for each question.
type Prompter struct {
	// Either lines, or terminal and fd are set.
	lines    *bufio.Scanner
	terminal *term.Terminal
	fd       int
}

// NewPrompter returns a Prompter that writes its questions to out, which must not escape control characters.
func NewPrompter(in io.Reader, out io.Writer) *Prompter {
	if f, ok := in.(*os.File); ok && term.IsTerminal(int(f.Fd())) {
		return &Prompter{fd: int(f.Fd()), terminal: term.NewTerminal(struct {
			io.Reader
			io.Writer
		}{in, out}, "")}
	}
	lines := bufio.NewScanner(yamlfile.UTF8(in))
	lines.Buffer(nil, maxReply)
	return &Prompter{lines: lines}
}

// Ask returns a reply that may be visible, without surrounding spaces.
func (p *Prompter) Ask(label string) (string, error) {
	reply, err := p.read(label, true)
	return strings.TrimSpace(reply), err
}

// Confirm returns an error unless the user agrees. It asks only at a terminal.
func (p *Prompter) Confirm(question string) error {
	if p.terminal == nil {
		return nil
	}
	reply, err := p.Ask(question + " [y/N]")
	if err == nil && !strings.EqualFold(reply, "y") && !strings.EqualFold(reply, "yes") {
		err = errors.New("nothing was changed")
	}
	return err
}

// AskSecret returns a reply that the terminal does not show.
func (p *Prompter) AskSecret(label string) (string, error) { return p.read(label, false) }

// AskNewPassword asks for a new password. At a terminal, it asks twice.
func (p *Prompter) AskNewPassword() (string, error) {
	password, err := p.AskSecret("New password")
	if err != nil || p.terminal == nil {
		return password, err
	}
	repeated, err := p.AskSecret("Repeat the new password")
	if err == nil && repeated != password {
		err = errors.New("the passwords differ, so nothing was changed")
	}
	return password, err
}

func (p *Prompter) read(label string, echo bool) (reply string, err error) {
	if p.terminal == nil {
		return p.readLine(strings.ToLower(label))
	}
	state, err := term.MakeRaw(p.fd) // in raw mode Ctrl-C ends the input, so the terminal is always restored
	if err != nil {
		return "", fmt.Errorf("ask at the terminal: %w", err)
	}
	defer func() { err = errors.Join(err, term.Restore(p.fd, state)) }()
	if echo {
		p.terminal.SetPrompt(label + ": ")
		reply, err = p.terminal.ReadLine()
	} else {
		reply, err = p.terminal.ReadPassword(label + ": ")
	}
	if errors.Is(err, io.EOF) {
		return "", errors.New("canceled")
	}
	return reply, err
}

func (p *Prompter) readLine(noun string) (string, error) {
	found := p.lines.Scan()
	line, err := p.lines.Text(), p.lines.Err()
	switch {
	case errors.Is(err, bufio.ErrTooLong):
		return "", fmt.Errorf("the %s on standard input is longer than %d bytes", noun, maxReply)
	case err != nil:
		return "", fmt.Errorf("read the %s from standard input: %w", noun, err)
	case !found || line == "":
		return "", fmt.Errorf("expected the %s as the next line of standard input, which is not a terminal", noun)
	case !utf8.ValidString(line) || strings.ContainsRune(line, 0):
		return "", fmt.Errorf("the %s on standard input is neither UTF-8 nor UTF-16 with a byte order mark", noun)
	}
	return line, nil
}
