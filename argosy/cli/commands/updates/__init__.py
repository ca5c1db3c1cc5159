"""The commands that update and reboot the machines' operating system.

``os_image.py`` has the commands about the system image from which machines can boot. ``release.py`` builds and
signs a release of that system on the user's computer, publishes it to the cluster, and starts its rollout. These
releases have nothing to do with those of an application. ``reboots.py`` reboots machines in turn, and lets them
install their distribution's security updates. In both cases a machine must hold the reboot lock, which limits how
many reboot at once, and which ``lock.py`` shows and changes. Read ``release.py`` first. The upgrade of Argosy's own
package is in ``../clusters/upgrade.py``.
"""
