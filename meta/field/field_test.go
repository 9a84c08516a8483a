package field

import (
	"errors"
	"fmt"
	"io"
	"testing"
)

func TestDetails(t *testing.T) {
	inner := Errorf("role", "is unreadable: %w", io.EOF)
	for want, err := range map[string]error{
		"EOF||EOF||[]": io.EOF,
		"role: is unreadable: EOF|role|is unreadable: EOF|ci|[force]":          InObject("ci", See(inner, "force")),
		"rule: role: is unreadable: EOF||rule: role: is unreadable: EOF|ci|[]": fmt.Errorf("rule: %w", InObject("ci", inner)),
		"max stale: EOF|stale|EOF||[fresh]":                                    Prefixf("stale", "max stale: ", "%w", See(io.EOF, "fresh")),
		"http.addr has EOF|http.addr|has EOF||[]":                              Sentencef("http.addr", "has %w", io.EOF),
	} {
		name, problem := Split(err)
		got := fmt.Sprintf("%v|%s|%s|%s|%v", err, name, problem, Of(err).Object, Of(err).Related)
		if got != want || !errors.Is(err, io.EOF) {
			t.Errorf("got %s, want %s and the cause", got, want)
		}
	}
}
