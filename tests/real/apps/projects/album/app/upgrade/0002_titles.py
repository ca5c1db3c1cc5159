from pathlib import Path

from django.db import migrations


def rename_files(apps, editor):
    for entry in list(Path("/photos").iterdir()):
        entry.rename(entry.with_name(f"new-{entry.name}"))


class Migration(migrations.Migration):
    dependencies = (("photos", "0001_initial"),)
    operations = (migrations.RenameField("Photo", "caption", "title"), migrations.RunPython(rename_files))
