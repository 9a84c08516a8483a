package config

import (
	"fmt"
	"strings"
	"testing"
)

func TestTheFirstUserNeedsLoginsAnAdminAndAValidHash(t *testing.T) {
	hash := "$2y$10$" + strings.Repeat("a", 53)
	for body, want := range map[string]string{
		"auth: local\nbootstrap: {admins: [ann], passwordhash: " + hash + "}":         "<nil>",
		"auth: local\nbootstrap: {admins: [ann], passwordhash: hunter2}":              "expected a hash",
		"auth: local\nbootstrap: {admins: ['group:ops'], passwordhash: " + hash + "}": "requires a user",
		"auth: local\nbootstrap: {passwordhash: " + hash + "}":                        "requires a user",
		"bootstrap: {admins: [ann], passwordhash: " + hash + "}":                      "requires authentication",
		"auth: {none: , local: {requiretotp: all}}":                                   "both none",
	} {
		_, err := Parse("p.yml", []byte("version: 0.1\n"+body), testHost())
		if got := fmt.Sprint(err); !strings.Contains(got, want) || strings.Contains(got, "hunter2") {
			t.Errorf("%s: got %s, expected %q in it", body, got, want)
		}
	}
}
