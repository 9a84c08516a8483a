package console

import (
	"bufio"
	"context"
	"encoding/csv"
	"mime"
	"net/http"
	"strings"
	"time"
	"unicode"

	"google.golang.org/protobuf/types/known/timestamppb"
)

const (
	// downloadBuffer is the part of a download, in bytes, that is held back so that a failure can still show an error page.
	downloadBuffer = 1 << 20
	// downloadTimeout replaces pageTimeout and http.requesttimeout for a download.
	downloadTimeout = 10 * time.Minute
	// maxDownloads and maxAnonymousDownloads limit concurrent downloads. Slow downloads must not take the slots of pages.
	maxDownloads, maxAnonymousDownloads = 8, 2
)

// fileResponse sets the headers of a download at its first write.
type fileResponse struct {
	w                 http.ResponseWriter
	name, contentType string
	begun             bool
	// cancel ends the API calls of the download.
	cancel context.CancelFunc
}

func (f *fileResponse) Write(p []byte) (int, error) {
	if !f.begun {
		f.begun = true
		f.w.Header().Set("Content-Type", f.contentType)
		f.w.Header().Set("Content-Disposition", mime.FormatMediaType("attachment", map[string]string{"filename": f.name}))
	}
	n, err := f.w.Write(p)
	if err != nil {
		f.cancel()
	}
	return n, err
}

// sendFile responds with a download. If write fails early, sendFile returns the error and has written nothing. After a later
// failure, the file ends with a line that says so, and the response is aborted so that the browser reports a failed download.
func (v *visit) sendFile(name, contentType string, write func(*bufio.Writer) error) error {
	v.releaseSlot()
	if err := v.waitForSlot(v.console.downloads, v.console.anonymousDownloads); err != nil {
		return err
	}
	defer v.releaseSlot()
	request := v.r
	ctx, cancel := context.WithTimeout(context.WithoutCancel(request.Context()), downloadTimeout)
	defer cancel()
	stop := context.AfterFunc(request.Context(), func() {
		if v.clientGone() { // after pageTimeout, only a failed write shows this
			cancel()
		}
	})
	defer stop()
	v.r = request.WithContext(ctx)
	defer func() { v.r = request }()
	file := &fileResponse{w: v.w, name: name, contentType: contentType, cancel: cancel}
	out := bufio.NewWriterSize(file, downloadBuffer)
	err := write(out)
	if err != nil && !file.begun {
		return err
	}
	// The calls below fail only if the client is gone.
	_ = out.Flush()
	if err != nil {
		v.w.Write([]byte("\r\nERROR: this file is incomplete. Try again or narrow the filters.\r\n"))
		_ = http.NewResponseController(v.w).Flush()
		return http.ErrAbortHandler
	}
	return nil
}

// csvRow writes one row of a CSV file.
type csvRow func(cells ...string)

// sendCSV responds with the download NAME-DATE.csv, in which no cell is a formula. rows must write all rows or return an error.
func (v *visit) sendCSV(name string, header []string, rows func(csvRow) error) error {
	name += "-" + time.Now().UTC().Format(time.DateOnly) + ".csv"
	return v.sendFile(name, "text/csv; charset=utf-8", func(out *bufio.Writer) error {
		_, _ = out.WriteString("\ufeff") // Excel needs the byte order mark to read UTF-8; out keeps its first error
		file := csv.NewWriter(out)       // uses out as its buffer
		file.UseCRLF = true
		write := func(cells ...string) {
			record := make([]string, len(cells))
			for i, cell := range cells {
				record[i] = csvText(cell)
			}
			_ = file.Write(record) // a client that is gone also cancels the calls of rows
		}
		write(header...)
		return rows(write)
	})
}

// csvText returns a cell as one line, with an apostrophe wherever a spreadsheet could start a formula. That includes the text
// after a semicolon, which is the separator in many locales.
func csvText(cell string) string {
	var out strings.Builder
	atStart := true
	for _, r := range cell {
		if unicode.IsControl(r) || isInvisible(r) {
			r = ' '
		}
		if atStart && strings.ContainsRune("=+-@＝＋－＠", r) {
			out.WriteByte('\'')
		}
		ignored := unicode.IsSpace(r) || r == '"'
		atStart = r == ';' || (atStart && ignored)
		out.WriteRune(r)
	}
	return out.String()
}

// csvTime formats a time in UTC, or returns "" for nil.
func csvTime(t *timestamppb.Timestamp) string {
	if t == nil {
		return ""
	}
	return t.AsTime().Format(time.RFC3339)
}
