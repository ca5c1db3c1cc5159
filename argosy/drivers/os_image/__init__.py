"""Builds the bootable system image and its installer.

``debian.py`` installs Debian's packages, Argosy and the files of ``tree/`` into a squashfs, and adds a hash tree
for dm-verity. ``disk.py`` writes that system to a disk with an EFI system partition, two partitions for systems,
and one for data. ``installer.py`` puts it into an installer for an ISO image or a network boot instead. No file is
newer than a fixed time, so the time of a build does not change the image. ``persistence.py`` runs on the installed
machine at every boot, and deletes no local change but authorized ssh keys. Read ``build.py`` first.
"""
