package passwords

import (
	"errors"
	"strings"
	"testing"

	"golang.org/x/crypto/bcrypt"
)

// The hash is from the reference implementation: printf 'caf\303\251' | argon2 0123456789abcdef -id -k 7168 -t 5 -p 1 -e
const reference Hash = "$argon2id$v=19$m=7168,t=5,p=1$MDEyMzQ1Njc4OWFiY2RlZg$QcJq3KkeEiWyhdrf5BZTUI2zVce8/zp9WzG6fUe157M"

func TestHashesMatchTheReferenceImplementationInAnyNormalForm(t *testing.T) {
	for password, want := range map[string]bool{"caf\u00e9": true, "cafe\u0301": true, "cafe": false, "": false} {
		if reference.Matches(password) != want {
			t.Errorf("%+q: expected %v", password, want)
		}
	}
}

func TestNewHashesAreSaltedAndCoverTheWholePassword(t *testing.T) {
	long := strings.Repeat("x", 1000)
	if h := New(long + "a"); !h.Matches(long+"a") || h.Matches(long+"b") || h.Truncates(long) || h == New(long+"a") {
		t.Errorf("unexpected results for %s", h)
	}
}

func TestADecoyHasTheSchemeOfARealHash(t *testing.T) {
	imported, _ := bcrypt.GenerateFromPassword([]byte("pw"), 5)
	for _, h := range []Hash{reference, Hash(imported)} {
		if decoy := Decoy(h.Scheme()); h.Scheme() == "" || decoy.Scheme() != h.Scheme() || decoy.Matches("") {
			t.Errorf("%s is no decoy for %s", decoy, h)
		}
	}
	if err := bcrypt.CompareHashAndPassword([]byte(Decoy("bcrypt$05")), nil); !errors.Is(err, bcrypt.ErrMismatchedHashAndPassword) {
		t.Errorf("bcrypt did not compute the decoy: %v", err)
	}
}

func TestMalformedAndExpensiveHashesHaveNoScheme(t *testing.T) {
	huge := Hash(strings.Replace(string(reference), "7168", "99999999", 1))
	for _, h := range []Hash{"", "pw", reference[:60], reference + "\n", huge, Decoy("bcrypt$31")} {
		if h.Scheme() != "" || h.Matches("pw") {
			t.Errorf("%q is accepted", h)
		}
	}
}

func TestBlocklist(t *testing.T) {
	for want, all := range map[bool][]string{
		true: {
			"passwordpassword", "aaaaaaaaaaaaaaaa", "1234567890123456", "qwertyuiopasdfghjkl", "P@ssw0rd12345678!", "1qaz2wsx3edc4rfv",
			"Pontoon-Registry-2026", "Oksana.Wrobel1987!", "wrobelwrobeloksana", "xk9xk9xk9xk9xk9xk9", "                ",
		},
		false: {"gravel umbrella tuesday", "oksana sails a green pontoon", "730194826501738", "tq8Vn2xLr0Zp4wKd", "我的猫每天早上都在窗台上看小鸟飞"},
	} {
		for _, password := range all {
			if got, err := Guessable(password, "oksana.wrobel"); got != want || err != nil {
				t.Errorf("%q: got %v, %v", password, got, err)
			}
		}
	}
}

func TestNormalizationDoesNotChangeWithUnicode(t *testing.T) {
	// Unicode 16 composes the last two characters.
	if got, want := Normalize("e\u0301\U000105D2\u0307"), "\u00e9\U000105D2\u0307"; got != want {
		t.Errorf("got %+q, want %+q", got, want)
	}
}
