# Runs what the host sends over the serial port, line by line. After each line's
# output comes a line with a mark and the exit status.
until port=$(ls -d /dev/vport* 2>/dev/null); do sleep 0.2; done
exec 3<>"$port"
echo "@@ready 0" >&3
while read -r line <&3; do
	(eval "$line") >&3 2>&1 3>&-
	echo "@@done $?" >&3
done
