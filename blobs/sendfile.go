package blobs

import "io"

// FileSender is a stream of a Store that may be a stretch of an open file, which the kernel can send without copying it.
type FileSender interface {
	// SendFile hands up to n of the next bytes to w as a file, and answers how many w took. After none and no error the
	// stream is no file, or has ended: Read goes on, and says why. An error ends the stream, and may be w's or the file's.
	SendFile(w io.Writer, n int64) (int64, error)
}

// SendFile is FileSender.SendFile for any stream.
func SendFile(w io.Writer, in io.Reader, n int64) (int64, error) {
	if file, ok := in.(FileSender); ok {
		return file.SendFile(w, n)
	}
	return 0, nil
}
