package passwords

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"sync"
	"unicode"

	"github.com/ccojocar/zxcvbn-go/data"
)

// Lists of leaked passwords have few long entries. To reach a minimum length, people repeat a short password, or append
// their name or a row of keys. The blocklist therefore consists of all concatenations whose parts weigh at most maxWeight.
const (
	maxWeight = 5
	// lightPart is the weight of any one character, a context word, a year, or a repetition of earlier text.
	lightPart = 1
	// heavyPart is the weight of a common password or a sequence.
	heavyPart = 2
)

// sequences holds the alphabet, the digits and paths on keyboards, separated by spaces.
const sequences = "abcdefghijklmnopqrstuvwxyz zyxwvutsrqponmlkjihgfedcba 01234567890 09876543210 !@#$%^&*() " +
	"qwertyuiopasdfghjklzxcvbnm mnbvcxzlkjhgfdsapoiuytrewq qwertzuiopasdfghjklyxcvbnm azertyuiopqsdfghjklmwxcvbn " +
	"1q2w3e4r5t6y7u8i9o0p q1w2e3r4t5y6u7i8o9p0 1qaz2wsx3edc4rfv5tgb6yhn7ujm qazwsxedcrfvtgbyhnujm 123456789101112131415"

var (
	productWords   = []string{"pontoon", "registry", "docker", "container", "harbor", "admin", "administrator", "changeme"}
	dropSeparators = strings.NewReplacer(" ", "", "-", "", "_", "", ".", "")
	undoLeet       = strings.NewReplacer("@", "a", "4", "a", "3", "e", "1", "i", "0", "o", "$", "s", "5", "s")
)

// commonPasswords returns zxcvbn's list of common passwords, sorted. zxcvbn's estimator is not used, because it decodes all
// of its dictionaries whenever the program starts.
var commonPasswords = sync.OnceValues(func() ([]string, error) {
	var file struct{ List []string }
	raw, err := data.Asset("data/Passwords.json")
	if err == nil {
		err = json.Unmarshal(raw, &file)
	}
	slices.Sort(file.List)
	return file.List, err
})

func fold(s string) string { return dropSeparators.Replace(strings.ToLower(Normalize(s))) }

// Guessable reports whether the whole password is on the blocklist. context holds texts that an attacker knows, such as the
// user's name. The caller must limit the password's length.
func Guessable(password string, context ...string) (bool, error) {
	common, err := commonPasswords()
	if err != nil {
		return true, fmt.Errorf("read the list of common passwords: %w", err)
	}
	known := slices.Clone(productWords)
	for _, text := range context {
		known = append(known, fold(text))
		for word := range strings.FieldsFuncSeq(text, func(r rune) bool { return !unicode.IsLetter(r) }) {
			known = append(known, fold(word))
		}
	}
	slices.Sort(known)
	text := []rune(fold(password))
	lightest := make([]int, len(text)+1) // the lowest weight of each prefix
	for end := 1; end <= len(text); end++ {
		lightest[end] = lightest[end-1] + lightPart
		for start := range end - 1 {
			if lightest[start] >= maxWeight {
				continue
			}
			switch part := string(text[start:end]); {
			case isListed(known, part), isYear(part), strings.Contains(string(text[:end-1]), part):
				lightest[end] = min(lightest[end], lightest[start]+lightPart)
			case isListed(common, part), strings.Contains(sequences, part):
				lightest[end] = min(lightest[end], lightest[start]+heavyPart)
			}
		}
	}
	return lightest[len(text)] <= maxWeight, nil
}

func isListed(sorted []string, word string) bool {
	_, plain := slices.BinarySearch(sorted, word)
	_, disguised := slices.BinarySearch(sorted, undoLeet.Replace(word))
	return plain || disguised
}

func isYear(s string) bool {
	return len(s) == 4 && s >= "1900" && s < "2100" && strings.Trim(s, "0123456789") == ""
}
