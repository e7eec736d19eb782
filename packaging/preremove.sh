#!/bin/sh
# Stops the services when the package is removed, but not at an update. For a removal, $1 is "remove" with
# dpkg and "0" with rpm.
set -e
if [ -z "$DPKG_ROOT" ] && [ -d /run/systemd/system ]; then
	case "$1" in
	remove | 0) systemctl disable --now vigil-proxy.service vigil.service ;;
	esac
fi
