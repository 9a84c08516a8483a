#!/bin/sh
# Downloads the Pontoon archive for this machine, verifies its checksum, and installs the binary. A failure leaves an
# installed binary unchanged. Only the last line runs a command, so a partly downloaded script does nothing.
set -eu

releases=https://github.com/pontoon-registry/pontoon/releases
# make release replaces the next line, so that the script of a release installs that release.
default_version=latest

usage() {
	cat <<END
Usage: sh install.sh [--dir DIR] [--version VERSION | --url URL]

  --dir DIR          directory for the binary (default: /usr/local/bin if it is writable, or else ~/.local/bin)
  --version VERSION  GitHub release to install, such as v1.2.3 or latest (default: $default_version)
  --url URL          directory on another web server that has the archives and SHA256SUMS
END
}

fail() {
	printf 'install.sh: %s\n' "$1" >&2
	exit 1
}

has() { command -v "$1" >/dev/null 2>&1; }

# parse_options sets url and dir.
parse_options() {
	dir='' url='' version=''
	while [ $# -gt 0 ]; do
		option=${1%%=*}
		case $1 in
		-h | --help)
			usage
			exit
			;;
		--dir=* | --url=* | --version=*) value=${1#*=} ;;
		--dir | --url | --version)
			shift
			value=${1:-}
			;;
		*) fail "unknown option $1: see --help" ;;
		esac
		case $value in '' | -*) fail "$option needs a value: see --help" ;; esac
		shift
		case $option in
		--dir) dir=$value ;;
		--url) url=${value%/} ;;
		--version) version=$value ;;
		esac
	done

	if [ -n "$url" ]; then
		[ -z "$version" ] || fail "use either --url or --version"
	else
		version=${version:-$default_version}
		# These addresses do not count against the rate limit of GitHub's API.
		case $version in
		latest) url=$releases/latest/download ;;
		*) url=$releases/download/v${version#v} ;;
		esac
	fi

	if [ -z "$dir" ]; then
		dir=/usr/local/bin
		[ -w "$dir" ] || dir=${HOME:?is not set: use --dir}/.local/bin
	fi
	# A shell does not expand the tilde in --dir=~/bin.
	case $dir in \~ | \~/*) dir=$HOME${dir#?} ;; esac
}

# platform prints the system and architecture as in the names of the archives, such as linux_amd64.
platform() {
	case $(uname -s) in
	Linux) os=linux ;;
	Darwin) os=darwin ;;
	*) fail "unsupported system $(uname -s): releases are for Linux and macOS" ;;
	esac
	case $(uname -m) in
	x86_64 | amd64) arch=amd64 ;;
	aarch64 | arm64) arch=arm64 ;;
	*) fail "unsupported architecture $(uname -m): releases are for amd64 and arm64" ;;
	esac
	# Under Rosetta, uname reports x86_64 on Apple silicon.
	if [ "$os" = darwin ] && [ "$(sysctl -n sysctl.proc_translated 2>/dev/null)" = 1 ]; then
		arch=arm64
	fi
	echo "${os}_$arch"
}

# download copies a file of the release to $work. It avoids standard output, to which a .curlrc can add text.
download() {
	if has curl; then
		curl --fail --silent --show-error --location --globoff --connect-timeout 60 --speed-time 60 \
			--no-include --output "$work/$1" "$url/$1"
	else
		wget -q -O "$work/$1" "$url/$1" # -T crashes the wget of Debian's BusyBox
	fi || fail "cannot download $url/$1: check the connection, and that the release exists"
}

# sha256 prints the checksum of standard input. The option -c of these programs differs between systems.
sha256() {
	if has sha256sum; then sha256sum; else shasum -a 256; fi | awk '{ print $1 }'
}

# fetch_binary downloads and verifies the archive for a platform, and unpacks the binary to $work/pontoon.
fetch_binary() {
	download SHA256SUMS
	entry=$(awk -v pattern="^pontoon_[0-9A-Za-z.-]+_$1[.]tar[.]gz\$" '
		{ sub(/\r$/, ""); sub(/^[*]/, "", $2) }
		$2 ~ pattern { print $1, $2; found++ }
		END { exit found != 1 }' <"$work/SHA256SUMS") || fail "$url/SHA256SUMS must list exactly one archive for $1"
	expected=${entry% *}
	archive=${entry#* }

	echo "Downloading $archive"
	download "$archive"
	actual=$(sha256 <"$work/$archive")
	[ "$actual" = "$expected" ] || fail "checksum mismatch for $archive: got $actual, expected $expected. Nothing was installed"
	tar -xzOf - "${archive%.tar.gz}/pontoon" <"$work/$archive" >"$work/pontoon" || fail "cannot unpack $archive in $dir"
	chmod 755 "$work/pontoon"
}

main() {
	parse_options "$@"
	has curl || has wget || fail "install curl or wget first"
	has sha256sum || has shasum || fail "install sha256sum or shasum first, to verify the download"
	for program in awk tar gzip; do
		has "$program" || fail "install $program first"
	done
	system=$(platform)

	umask 022 # the user that runs the node must be able to enter a new directory
	mkdir -p "$dir" || fail "cannot create $dir: run as root, or use --dir"
	dir=$(CDPATH='' cd "$dir" && pwd)
	[ ! -d "$dir/pontoon" ] || fail "$dir/pontoon is a directory: use another --dir"
	# On the same file system, mv replaces even a running binary atomically. Also, /tmp may be mounted with noexec.
	work=$(mktemp -d "$dir/.pontoon-install.XXXXXX") || fail "cannot write to $dir: run as root, or use --dir"
	trap 'rm -rf "$work"' EXIT
	trap 'exit 1' HUP INT PIPE TERM

	fetch_binary "$system"
	"$work/pontoon" version || fail "the binary does not run in $dir. Nothing was installed"
	mv -f "$work/pontoon" "$dir/pontoon"
	printf 'Installed %s\n' "$dir/pontoon"
	[ "$(command -v pontoon)" = "$dir/pontoon" ] || printf 'To run it as "pontoon", put %s first in your PATH.\n' "$dir"
}

# The braces make a truncated last line a syntax error.
{ main "$@"; }
