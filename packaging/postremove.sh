#!/bin/sh
# Makes systemd forget the removed unit files.
if [ -z "$DPKG_ROOT" ] && [ -d /run/systemd/system ]; then
	systemctl daemon-reload
fi
# Streams are the user's data, so "dpkg --purge" keeps them and prints their directory.
if [ "$1" = purge ] && [ -e "$DPKG_ROOT/var/lib/vigil" ]; then
	echo "vigil: the streams in /var/lib/vigil were kept; to delete them: rm -r /var/lib/private/vigil /var/lib/vigil"
fi
