package units

import "strconv"

// Count formats a number and a noun, such as "1 layer" or "2 layers".
func Count(n int64, noun string) string {
	if n != 1 {
		noun += "s"
	}
	return strconv.FormatInt(n, 10) + " " + noun
}
